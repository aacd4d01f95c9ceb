//! Manages the state that a bridge has on the brokers but is not permitted to create or delete itself.

use api::{Account, Bridge, Reason};
use bridge_spec::{STATE_BUCKET, state_stream, state_stream_config};
use client::StreamInfo;
use client::codes::NOT_ENABLED_FOR_ACCOUNT;
use serde_json::{Value, json};

use super::Health;
use crate::bootstrap::RootsError;
use crate::broker::{Caller, RequestError, call};
use crate::pass::Reconciler;

impl Reconciler {
    /// Creates the state bucket of a valid Bridge, with at least as many replicas as its stream has.
    ///
    /// # Errors
    /// If the bridge cannot work yet.
    pub async fn prepare_bridge(&self, account: &Account, bridge: &Bridge) -> Result<(), Health> {
        let pipeline = &bridge.spec.pipeline;
        let Some(stream) = pipeline.stream() else {
            return Ok(());
        };
        let caller = self.caller(account).await;
        let caller = caller.map_err(|error| Health::waiting(Reason::KeyStoreNotReady, error))?;
        let caller = caller.ok_or_else(|| {
            Health::waiting(Reason::AccountNotReady, "the account has no key yet")
        })?;
        let info = self.stream_info(&caller, stream).await;
        let info = info.map_err(|error| Health::waiting(Reason::JetStreamUnavailable, error))?;
        let Some(info) = info else {
            let message = format!("the account has no stream {stream}; create it");
            return Err(Health::waiting(Reason::StreamNotFound, message));
        };
        if !pipeline.has_state() {
            return Ok(());
        }
        let kept = self.keep_bucket(&caller, replicas(&info)).await;
        kept.map_err(|error| {
            let message = format!("cannot create or update KV bucket {STATE_BUCKET}: {error}");
            Health::waiting(Reason::StateUnavailable, message)
        })
    }

    /// Deletes the consumer and the checkpoint of a Bridge that no longer runs.
    ///
    /// # Errors
    /// If they may still exist.
    pub async fn remove_bridge(&self, account: &Account, bridge: &Bridge) -> Result<(), String> {
        let (pipeline, id) = (&bridge.spec.pipeline, bridge.id());
        if !pipeline.has_state() {
            return Ok(());
        }
        let caller = match self.caller(account).await {
            Ok(Some(caller)) => caller,
            // Without the account's key, its data is unreachable.
            Ok(None) | Err(RootsError::Lost { .. }) => return Ok(()),
            Err(error) => return Err(error.to_string()),
        };
        // The rest of the spec may have become invalid since the bridge ran.
        let invalid = pipeline.validate();
        let has_name = !invalid.iter().any(|it| it.field == "source.stream.name");
        let source = pipeline.source.stream.iter().filter(|_| has_name);
        let consumer = source.map(|stream| {
            let subject = format!("$JS.API.CONSUMER.DELETE.{}.{}", stream.name, id.consumer());
            (subject, Value::Null)
        });
        let key = (
            format!("$JS.API.STREAM.PURGE.{}", state_stream()),
            json!({"filter": id.state_subject()}),
        );
        let requests: Vec<(String, Value)> = consumer.chain([key]).collect();
        for (subject, body) in requests {
            match call(self.broker(), &caller, &subject, &body).await {
                Ok(_)
                | Err(RequestError::Refused {
                    error_code: NOT_ENABLED_FOR_ACCOUNT,
                    ..
                }) => {}
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }

    async fn keep_bucket(&self, caller: &Caller, desired: u64) -> Result<(), RequestError> {
        let name = state_stream();
        let (operation, config) = match self.stream_info(caller, &name).await? {
            None => ("CREATE", state_stream_config(desired)),
            Some(info) if replicas(&info) >= desired => return Ok(()),
            Some(info) => {
                let mut config = info.config.json().clone();
                config["num_replicas"] = desired.into();
                ("UPDATE", config)
            }
        };
        let subject = format!("$JS.API.STREAM.{operation}.{name}");
        call(self.broker(), caller, &subject, &config)
            .await
            .map(drop)
    }

    async fn stream_info(
        &self,
        caller: &Caller,
        stream: &str,
    ) -> Result<Option<StreamInfo>, RequestError> {
        let subject = format!("$JS.API.STREAM.INFO.{stream}");
        match call(self.broker(), caller, &subject, &Value::Null).await {
            Ok(info) => client::decode(&subject, info).map(Some),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn replicas(info: &StreamInfo) -> u64 {
    client::limit(info.config.num_replicas).unwrap_or(1)
}
