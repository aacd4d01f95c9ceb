//! Finds the spec that a reconciliation runs: the newest one if it can be applied now, and otherwise the last applied one.
//! If neither can be run, the brokers are still observed.

use api::Reason;
use api::cluster::{Cluster, ClusterSpec, ClusterStatus};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject};
use kube::core::error_boundary::InvalidObject;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::certificates::Listener;
use super::dereference::{self, Found};
use super::floor::{self, Verdict};
use super::last_applied::LastApplied;
use super::observe::{self, Observed};
use super::refusal::Refusal;
use super::upgrade::Operator;
use super::validate::{self, ValidCluster};
use super::{
    Error, LINKING, Pass, SETTLED, apply, build, client_ca, config_files, default_tls, gateway_ca,
    hold, monitor_login, overrides, report, rollback, status,
};
use crate::context::Context;
use crate::names;
use crate::workers::Action;

pub struct Attempt<'a> {
    pub cluster: &'a Cluster,
    pub context: &'a Context,
    pub now: Timestamp,
}

/// The inputs of a pass. They are prepared by a call that has returned, because nested they would overflow a debug build's stack.
struct Prepared {
    /// It has the spec of `valid`.
    cluster: Cluster,
    found: Found,
    valid: ValidCluster,
    observed: Observed,
}

impl Attempt<'_> {
    /// `refusal` is one that is already known.
    pub async fn run(&self, refusal: Option<Refusal>) -> Result<Action, Error> {
        let mut refusal = match refusal {
            Some(refusal) => refusal,
            None => match self.run_newest().await {
                Ok(action) => return Ok(action),
                Err(error) => Refusal::of(&error).ok_or(error)?,
            },
        };
        if let Some(last) = last_applied(self.cluster, self.context).await? {
            match self.run_applied(&last, refusal.clone()).await {
                Ok(action) => return Ok(action),
                Err(error) => refusal = Refusal::of(&error).ok_or(error)?.after(refusal),
            }
        }
        self.report_observed(status::refused(self.cluster, &refusal, self.now))
            .await?;
        Ok(Action::requeue(if refusal.is_transient {
            LINKING
        } else {
            SETTLED
        }))
    }

    /// Reports a status that no complete pass has computed, with the brokers' current health.
    pub async fn report_observed(&self, status: ClusterStatus) -> Result<(), Error> {
        let pods = dereference::pods(self.cluster, &self.context.client).await?;
        let name = names::config_secret(&self.cluster.name_any());
        let config = dereference::owned_secret(self.cluster, &self.context.client, &name).await?;
        let token = config.as_ref().and_then(monitor_login::stored);
        let observed = observe::observe(&pods, &self.cluster.spec, token.as_ref()).await;
        let status = status::with_health(self.cluster, status, &pods, &observed, self.now);
        report(self.cluster, self.context, status).await
    }

    async fn run_newest(&self) -> Result<Action, Error> {
        match Box::pin(self.prepare_newest()).await? {
            Some(prepared) => Box::pin(self.pass(prepared)).await,
            None => Ok(Action::requeue(SETTLED)),
        }
    }

    async fn run_applied(&self, last: &LastApplied, refusal: Refusal) -> Result<Action, Error> {
        let spec = last.while_refused(&self.cluster.spec);
        let prepared = Box::pin(self.prepare_applied(spec, last, Some(refusal))).await?;
        Box::pin(self.pass(prepared)).await
    }

    /// `None` if the brokers are too old to be reconciled, which is then reported.
    async fn prepare_newest(&self) -> Result<Option<Box<Prepared>>, Error> {
        let found = dereference::dereference(self.cluster, self.context).await?;
        let cluster = &default_tls::complete(self.cluster, &found);
        let valid = validate::validate(cluster, &found, &self.context.broker_image)?;
        let mut valid =
            overrides::checked(valid.with_initial_defaults(cluster, &self.context.job_image))?;
        let token = found.roots.monitor_token();
        let observed = observe::observe(&found.pods, &valid.spec, Some(&token)).await;
        match floor::check(cluster, &valid.image, &found, &observed) {
            Verdict::Proceed => {}
            Verdict::KeepImage { image, message } => {
                valid.image = image;
                valid.postponed_update = Some(message);
            }
            Verdict::Refuse { message } => {
                self.report_observed(status::too_old(cluster, &message, self.now))
                    .await?;
                return Ok(None);
            }
        }
        self.await_certificates(&found, &valid).await?;
        valid.passes_volume_id = build::passes_volume_id(&valid.image, &found, &observed);
        let operator = Operator {
            broker_image: &self.context.broker_image,
            follow: self.context.follow_operator,
        };
        if let Some(last) = hold::decide(cluster, &found, &mut valid, operator, self.now) {
            let spec = last.while_postponed(&cluster.spec);
            let mut prepared = Box::pin(self.prepare_applied(spec, &last, None)).await?;
            prepared.valid.hold.awaited_approval = valid.hold.awaited_approval.take();
            return Ok(Some(prepared));
        }
        Ok(Some(Box::new(Prepared {
            cluster: cluster.clone(),
            found,
            valid,
            observed,
        })))
    }

    async fn prepare_applied(
        &self,
        spec: ClusterSpec,
        last: &LastApplied,
        refusal: Option<Refusal>,
    ) -> Result<Box<Prepared>, Error> {
        let mut cluster = Cluster {
            spec,
            ..self.cluster.clone()
        };
        // The keys were copied when the Cluster was created, so a change to their source does not matter here.
        let keys_from = cluster.spec.keys_from.take();
        let mut found = dereference::dereference(&cluster, self.context).await?;
        cluster.spec.keys_from = keys_from;
        last.restore_secrets(&mut found);
        let mut valid = overrides::checked(validate::validate(&cluster, &found, &last.image)?)?;
        self.await_certificates(&found, &valid).await?;
        let token = found.roots.monitor_token();
        let observed = observe::observe(&found.pods, &valid.spec, Some(&token)).await;
        hold::keep(&mut valid, &found, last, refusal);
        Ok(Box::new(Prepared {
            cluster,
            found,
            valid,
            observed,
        }))
    }

    /// Requests the first certificates of listeners from cert-manager, and fails until every listener has one.
    async fn await_certificates(&self, found: &Found, valid: &ValidCluster) -> Result<(), Error> {
        let Some(awaited) = &valid.certificates.awaited else {
            return Ok(());
        };
        let without = Listener::ALL
            .into_iter()
            .filter(|it| valid.certificates.of(*it).is_none());
        let without: Vec<String> = without
            .map(|it| names::issued(&valid.name, it.name()))
            .collect();
        let mut desired = build::issued(valid);
        desired.retain(|it| without.contains(&it.name_any()));
        apply::issue(&self.context.client, valid, &found.issuance, desired, &[]).await?;
        Err(awaited.clone().into())
    }

    /// Completes the certificates and the pin of the feature level, and reconciles the brokers.
    async fn pass(&self, prepared: Box<Prepared>) -> Result<Action, Error> {
        let Prepared {
            cluster,
            found,
            mut valid,
            observed,
        } = *prepared;
        let cluster = &cluster;
        client_ca::issue(cluster, &found, &mut valid, self.now)
            .map_err(Error::ClientCertificate)?;
        gateway_ca::issue(&found, &mut valid, self.now).map_err(Error::ClientCertificate)?;
        for (listener, kept) in &found.kept_tls {
            // Otherwise a CA that was meant only for the brokers' certificate would admit clients.
            if valid.hold.files.keep_verifying(*listener)
                && listener.has_unverified_source(&valid.spec)
            {
                valid.certificates.keep(*listener, kept);
            }
            if config_files::is_mounted(&found, *listener) {
                valid.certificates.keep_mounted(*listener, kept);
            }
        }
        if let Some(kept) = found.kept_tls.get(&Listener::Client) {
            let is_loaded = client_ca::is_loaded(cluster, Listener::Client, kept);
            valid.certificates.keep_fallback(kept, is_loaded);
        }
        rollback::decide(&mut valid, self.context.keep_rollback);
        let pass = Pass {
            cluster,
            context: self.context,
            found,
            valid,
            now: self.now,
        };
        pass.run(observed).await
    }
}

async fn last_applied(cluster: &Cluster, context: &Context) -> Result<Option<LastApplied>, Error> {
    let name = names::config_secret(&cluster.name_any());
    let config = dereference::owned_secret(cluster, &context.client, &name).await?;
    Ok(LastApplied::read(config.as_ref()))
}

/// A Cluster whose spec cannot be parsed, with the last applied value for each field that cannot.
/// `None` if it is being deleted, or has no last applied spec.
pub async fn salvage(
    invalid: &InvalidObject,
    context: &Context,
) -> Result<Option<(Cluster, Refusal)>, Error> {
    let namespace = invalid.metadata.namespace.as_deref().unwrap_or_default();
    let resource = ApiResource::erase::<Cluster>(&());
    let api = Api::<DynamicObject>::namespaced_with(context.client.clone(), namespace, &resource);
    let object = api
        .get_opt(invalid.metadata.name.as_deref().unwrap_or_default())
        .await;
    let object = object.map_err(Error::Unparsable)?;
    let Some(object) = object.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
        return Ok(None);
    };
    let mut object = json!(object);
    let newest = std::mem::replace(&mut object["spec"], json!({}));
    let Ok(mut cluster) = serde_json::from_value::<Cluster>(object) else {
        return Ok(None);
    };
    let Some(last) = last_applied(&cluster, context).await? else {
        return Ok(None);
    };
    let applied = json!(last.spec);
    let fields = newest
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(name, value)| {
            let is_readable = serde_json::from_value::<ClusterSpec>(json!({ name: value })).is_ok();
            let value = if is_readable {
                value
            } else {
                applied.get(name)?
            };
            Some((name.clone(), value.clone()))
        });
    cluster.spec = serde_json::from_value(Value::Object(fields.collect())).unwrap_or(last.spec);
    let message = format!(
        "the resource cannot be parsed: {}; correct it",
        invalid.error
    );
    Ok(Some((
        cluster,
        Refusal::lasting(Reason::NotUnderstood, message),
    )))
}
