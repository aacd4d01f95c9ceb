//! Requests to the system account.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::wait::until;

impl Cluster {
    /// The safe-to-stop report of broker `asked` about `server`.
    pub async fn safez(&self, asked: usize, server: &str) -> Result<Value, String> {
        let filter = json!({"server_name": format!("n{asked}"), "exact_match": true});
        let idz = self.system_request(asked, "$SYS.REQ.SERVER.PING.IDZ", filter);
        let id = idz.await?["id"].as_str().unwrap_or_default().to_owned();
        let subject = format!("$SYS.REQ.SERVER.{id}.SAFEZ");
        let answer = self.system_request(asked, &subject, json!({"server": server}));
        Ok(answer.await?["data"].clone())
    }

    /// Waits until that report has these fields.
    pub async fn wait_for_safez(&self, asked: usize, server: &str, expected: &[(&str, Value)]) {
        let what = format!("n{asked} says {expected:?} of {server}");
        until(&what, async || {
            let page = self.safez(asked, server).await?;
            let is_so = expected.iter().all(|(key, value)| page[key] == *value);
            if is_so { Ok(()) } else { Err(page.to_string()) }
        })
        .await;
    }

    /// Waits until a health check with these options passes.
    pub async fn wait_until_healthy(&self, asked: usize, options: Value) {
        self.has_health(asked, options, json!({"status": "ok", "status_code": 200}))
            .await;
    }

    /// Waits until it fails with this error.
    pub async fn wait_until_unhealthy(&self, asked: usize, options: Value, error: &str) {
        let health = json!({"status": "unavailable", "status_code": 503, "error": error});
        self.has_health(asked, options, health).await;
    }

    async fn has_health(&self, asked: usize, mut options: Value, expected: Value) {
        let what = format!("n{asked} says {expected} to {options}");
        options["server_name"] = format!("n{asked}").into();
        until(&what, async || {
            let subject = "$SYS.REQ.SERVER.PING.HEALTHZ";
            let page = self.system_request(asked, subject, options.clone()).await?;
            match page["data"] == expected {
                true => Ok(()),
                false => Err(page.to_string()),
            }
        })
        .await;
    }

    /// Sends a request as the system account. An `error` in the response becomes `Err`.
    pub async fn system_request(
        &self,
        asked: usize,
        subject: &str,
        body: Value,
    ) -> Result<Value, String> {
        let client = self.broker(asked).system_client().await;
        let answer = client.request(subject.to_owned(), body.to_string().into());
        let answer = answer.await.map_err(|error| error.to_string())?;
        let answer: Value =
            serde_json::from_slice(&answer.payload).map_err(|error| error.to_string())?;
        match answer.get("error") {
            Some(error) => Err(error.to_string()),
            None => Ok(answer),
        }
    }
}
