//! The credentials of an AWS profile. The AWS CLI resolves them, so SSO sessions and assumed roles work as they do there.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use tokio::process::Command;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::Environment;

/// The CLI renews temporary credentials at least 10 minutes before they expire.
const REUSED_FOR: Duration = Duration::from_secs(5 * 60);
/// Variables that name other credentials, which come first.
const OTHER_SOURCES: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];

#[derive(Debug)]
pub struct Profile {
    name: String,
    environment: Environment,
    exported: Mutex<Option<(Instant, Arc<AwsCredential>)>>,
}

impl Profile {
    /// The one that `AWS_PROFILE` names, unless the environment has other credentials.
    pub fn selected(environment: &Environment) -> Option<Profile> {
        let name = environment.get("AWS_PROFILE")?.to_owned();
        let is_only_source = OTHER_SOURCES.iter().all(|it| environment.get(it).is_none());
        is_only_source.then(|| Profile {
            name,
            environment: environment.clone(),
            exported: Mutex::default(),
        })
    }

    async fn credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut exported = self.exported.lock().await;
        if let Some((_, credential)) = exported
            .as_ref()
            .filter(|(at, _)| at.elapsed() < REUSED_FOR)
        {
            return Ok(credential.clone());
        }
        let credential = Arc::new(self.export().await.map_err(|reason| {
            let (store, name) = ("S3", &self.name);
            let source =
                format!("cannot get the credentials of AWS profile {name}: {reason}").into();
            object_store::Error::Generic { store, source }
        })?);
        *exported = Some((Instant::now(), credential.clone()));
        Ok(credential)
    }

    async fn export(&self) -> Result<AwsCredential, String> {
        let output = Command::new("aws")
            .args([
                "configure",
                "export-credentials",
                "--format",
                "env-no-export",
            ])
            .env_clear()
            .envs(self.environment.iter())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await
            .map_err(|error| format!("that needs version 2 of the AWS CLI, `aws`: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let value = |name: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(name))
                .map(str::to_owned)
        };
        match (value("AWS_ACCESS_KEY_ID="), value("AWS_SECRET_ACCESS_KEY=")) {
            (Some(key_id), Some(secret_key)) => Ok(AwsCredential {
                key_id,
                secret_key,
                token: value("AWS_SESSION_TOKEN="),
            }),
            _ => Err(format!(
                "`aws configure export-credentials`, of version 2 of the AWS CLI, failed: {:.500}",
                String::from_utf8_lossy(&output.stderr).trim()
            )),
        }
    }
}

impl CredentialProvider for Profile {
    type Credential = AwsCredential;

    // As the attribute `async_trait` of the trait writes it.
    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, object_store::Result<Arc<AwsCredential>>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(self.credential())
    }
}
