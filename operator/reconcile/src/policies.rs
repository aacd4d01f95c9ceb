//! Applies Policies to their account.

use api::{FieldDiff, Reason, Resource, ResourceId};
use client::policies::{delete_request, put_request};
use jetstream_api::keys::DEAD_LETTER_STREAM;
use jetstream_api::policy::{Policy, pattern};
use serde_json::{Value, json};

use crate::broker::{RequestError, call};
use crate::objection::{Objection, check_deletion};
use crate::observe::{Freshness, Observer};
use crate::owner::{Mark, OwnerId};
use crate::permit::{Loss, check};
use crate::report::Action;
use crate::set::{Lookup, Selection, account_id};
use crate::status::Verdict;
use crate::validate::{Address, Approval, ValidatedPolicy};

/// Changes a policy on the servers, on behalf of one resource.
#[derive(Clone, Copy)]
pub(crate) struct PolicySession<'a> {
    pub(crate) observer: Observer<'a>,
    pub(crate) owner: &'a OwnerId,
    pub(crate) lookup: &'a dyn Lookup,
    pub(crate) resource: &'a Resource,
    /// Whether the server matched this generation of the spec before, so that a difference is drift.
    pub(crate) was_synced: bool,
}

impl PolicySession<'_> {
    /// Brings the server's policy to the desired state, or deletes it with its resource.
    pub(crate) async fn reconcile(self, desired: &ValidatedPolicy) -> (Verdict, Vec<FieldDiff>) {
        let policy = Policy {
            owner: self.owner.mark(&self.resource.id()).to_string(),
            ..desired.policy.clone()
        };
        let outcome = match self.resource.is_deleted() {
            true => {
                let verdict = self.delete(&policy, &desired.account.id).await;
                verdict.map(|verdict| (verdict, Vec::new()))
            }
            false => self.apply(&policy).await,
        };
        match outcome {
            Ok(outcome) => outcome,
            Err(error) => (self.failure(&error).await, Vec::new()),
        }
    }

    /// Describes the streams or consumers on which some settings of the policy are not in effect.
    pub(crate) async fn error_in_matches(
        self,
        policy: &Policy,
    ) -> Result<Option<String>, RequestError> {
        let matched = self.observer.matched_by(policy, Freshness::Listed).await?;
        let mut errors = matched
            .iter()
            .filter_map(|it| Some((&it.address, it.error.as_ref()?)));
        let Some((address, error)) = errors.next() else {
            return Ok(None);
        };
        let others = match errors.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Ok(Some(format!(
            "not fully in effect on {address}{others}: {error}"
        )))
    }

    async fn apply(self, desired: &Policy) -> Result<(Verdict, Vec<FieldDiff>), RequestError> {
        let name = &desired.name;
        let found = self.observer.policy(name).await?;
        if found.as_ref() == Some(desired) {
            return Ok((Verdict::Synced, Vec::new()));
        }
        let diff = found.as_ref().map(|found| differences(desired, found));
        let diff = diff.unwrap_or_default();
        let action = match &found {
            None => Action::Created,
            Some(found) if found.owner == desired.owner && self.was_synced => Action::Corrected,
            Some(found) if found.owner == desired.owner => Action::Updated,
            Some(found) if found.owner.is_empty() && self.was_synced => Action::Corrected,
            Some(found) if found.owner.is_empty() && diff.is_empty() => Action::Adopted,
            Some(found) if self.is_abandoned(found) => Action::Adopted,
            Some(found) => return Ok((Verdict::Conflict(conflict(found)), diff)),
        };
        if let Some(found) = &found
            && let Some(loss) = self.lost_dead_letters(found, Some(desired)).await?
        {
            let approval = Approval::of(self.resource);
            let change = json!([self.resource.id().to_string(), approval.generation, diff]);
            let change = Approval::of_loss(&change.to_string());
            if let Err(message) = check(Loss::Unrequested(loss), &change, &approval) {
                return Ok((Verdict::stalled(Reason::ApprovalNeeded, &message), diff));
            }
        }
        self.call(&put_request(name), &json!(desired)).await?;
        Ok((Verdict::Changed(action), diff))
    }

    async fn delete(self, desired: &Policy, account: &ResourceId) -> Result<Verdict, RequestError> {
        let name = &desired.name;
        let found = self.observer.policy(name).await?;
        let Some(found) = found.filter(|found| found.owner == desired.owner) else {
            return Ok(Verdict::Gone(None));
        };
        if let Some(heir) = self.heir(name, account) {
            let message =
                format!("policy {name} was not deleted: {heir} names it too, and takes it over");
            return Ok(Verdict::Skipped(message));
        }
        let loss = self.lost_dead_letters(&found, None).await?;
        if let Err(verdict) = check_deletion(self.resource, 0, loss.map(Objection::data)) {
            return Ok(verdict);
        }
        self.call(&delete_request(name), &Value::Null).await?;
        Ok(Verdict::Gone(Some(Action::Deleted)))
    }

    /// Describes a consumer whose waiting dead letters would have no stream, if `next` or nothing replaced the policy.
    async fn lost_dead_letters(
        self,
        found: &Policy,
        next: Option<&Policy>,
    ) -> Result<Option<String>, RequestError> {
        let has_target = |policy: &Policy| policy.settings.contains_key(DEAD_LETTER_STREAM);
        let next = next.filter(|it| has_target(it));
        let keeps_all =
            next.is_some_and(|it| it.streams == found.streams && it.consumers == found.consumers);
        if !has_target(found) || keeps_all {
            return Ok(None);
        }
        let matched = self.observer.matched_by(found, Freshness::Now).await?;
        let mut waiting = matched.iter().filter(|it| it.dependent_dead_letters > 0);
        let lost = waiting.find(|it| !next.is_some_and(|next| matches_consumer(next, &it.address)));
        Ok(lost.map(|it| {
            format!("{} would lose its dead-letter stream, and with it the dead letters that it has yet to copy", it.address)
        }))
    }

    /// A live Policy that names the same policy, as after a rename.
    fn heir(self, name: &str, account: &ResourceId) -> Option<ResourceId> {
        let members = self.lookup.select(Selection::PoliciesNamed(name));
        let heir = members.iter().find(|member| {
            let Resource::Policy(policy) = member else {
                return false;
            };
            let namespace = member.id().namespace;
            !member.is_deleted()
                && policy.policy_name() == name
                && namespace == account.namespace
                && account_id(&namespace, &policy.spec.account_ref) == *account
        });
        heir.map(Resource::id)
    }

    /// Whether the resource that owns the policy is gone or being deleted.
    fn is_abandoned(self, found: &Policy) -> bool {
        let owner = self.owner.resource_of(&Mark::read(&found.owner));
        owner.is_some_and(|id| {
            self.lookup.is_gone(&id) || self.lookup.find(&id).is_some_and(|it| it.is_deleted())
        })
    }

    /// Brokers of 0.4.0 respond to the rest of the JetStream API, but not to requests about policies.
    async fn failure(self, error: &RequestError) -> Verdict {
        if matches!(error, RequestError::NoAnswer { .. })
            && self.call("INFO", &Value::Null).await.is_ok()
        {
            let message = "the brokers do not respond to requests about policies, which need Weir 0.5.0 at feature level 6";
            // Brokers that never applied it have nothing to delete, and must not hold up the deletion of a namespace.
            let status = self.resource.sync_status();
            let was_applied = status.is_some_and(|it| it.last_sync_time.is_some());
            return match self.resource.is_deleted() && !was_applied {
                true => Verdict::Gone(None),
                false => Verdict::retrying(Reason::NotServed, &message),
            };
        }
        Verdict::of_request(error)
    }

    async fn call(self, request: &str, body: &Value) -> Result<Value, RequestError> {
        let Observer { broker, caller, .. } = self.observer;
        call(broker, caller, &self.observer.subject(request), body).await
    }
}

fn matches_consumer(policy: &Policy, address: &Address) -> bool {
    let Address::Consumer { stream, name } = address else {
        return false;
    };
    pattern::matches(&policy.streams, stream) && pattern::matches(&policy.consumers, name)
}

fn conflict(found: &Policy) -> String {
    match found.owner.as_str() {
        "" => "already exists on the server, unmanaged and with other settings; change the spec to match, or delete it with weir policy delete".to_owned(),
        owner => format!("already owned by {owner}; choose another name, or delete that resource"),
    }
}

/// The patterns and settings that differ. Settings have the names of their metadata keys.
pub(crate) fn differences(desired: &Policy, found: &Policy) -> Vec<FieldDiff> {
    let fields = |policy: &Policy| {
        let mut fields = policy.settings.clone();
        fields.insert("streams".to_owned(), policy.streams.clone());
        fields.insert("consumers".to_owned(), policy.consumers.clone());
        fields.retain(|_, value| !value.is_empty());
        fields
    };
    let desired = fields(desired);
    let found = fields(found);
    let shown = |value: Option<&String>| value.map_or("none", String::as_str).to_owned();
    let added = desired.keys().filter(|name| !found.contains_key(*name));
    let names = found.keys().chain(added);
    let differing = names.filter(|name| desired.get(*name) != found.get(*name));
    let diff = differing.map(|name| FieldDiff {
        field: name.clone(),
        observed: shown(found.get(name)),
        desired: shown(desired.get(name)),
    });
    diff.collect()
}
