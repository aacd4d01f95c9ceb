//! The variable that stands for an MQTT client's id.

use super::{PermissionRules, Permissions};

/// For any other client it is ordinary text, and so matches none of its subjects.
pub const CLIENT_ID: &str = "{{client-id()}}";

/// A client id that would reach beyond the place of the variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnfitClientId {
    #[error("the user's permissions contain the client ID, so it must be a single topic level")]
    NotOneLevel,
    #[error("the user's permissions begin with the client ID, so it must not begin with $ or _")]
    Reserved,
}

impl Permissions {
    /// Fills in the variable. `client_id` is the subject that the id maps to as a topic.
    pub fn with_client_id(&self, client_id: &str) -> Result<Permissions, UnfitClientId> {
        let has_variable =
            |rules: &&PermissionRules| entries(rules).any(|entry| entry.contains(CLIENT_ID));
        let Some(rules) = self.rules().filter(has_variable) else {
            return Ok(self.clone());
        };
        let is_one_level = !client_id.contains(['.', '+', '#'])
            && subject::is_valid_subscribe(client_id.as_bytes())
            && subject::is_literal(client_id.as_bytes());
        if !is_one_level {
            return Err(UnfitClientId::NotOneLevel);
        }
        let is_first = |entry: &String| entry.trim_start().starts_with(CLIENT_ID);
        if client_id.starts_with(['$', '_']) && entries(rules).any(is_first) {
            return Err(UnfitClientId::Reserved);
        }
        let mut rules = rules.clone();
        for list in [&mut rules.publish, &mut rules.subscribe] {
            for entry in list.allow.iter_mut().flatten().chain(&mut list.deny) {
                *entry = entry.replace(CLIENT_ID, client_id);
            }
        }
        Ok(Permissions::new(rules))
    }

    /// [`Permissions::can_publish`] for a client whose id is not known: a token with the variable matches any.
    pub fn can_publish_with_any_client_id(&self, subject: &[u8]) -> bool {
        let matches = |entry: &String| {
            let tokens = entry
                .split('.')
                .map(|token| match token.contains(CLIENT_ID) {
                    true => "*",
                    false => token,
                });
            let filter = Vec::from_iter(tokens).join(".");
            subject::matches(filter.as_bytes(), subject)
        };
        let allow = self.rules().and_then(|rules| rules.publish.allow.as_ref());
        let mut variable = (allow.into_iter().flatten()).filter(|entry| entry.contains(CLIENT_ID));
        self.can_publish(subject) || !self.denies_publishing(subject) && variable.any(matches)
    }
}

fn entries(rules: &PermissionRules) -> impl Iterator<Item = &String> {
    let lists = [&rules.publish, &rules.subscribe].into_iter();
    lists.flat_map(|list| list.allow.iter().flatten().chain(&list.deny))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SubjectRules;

    fn permissions(allow: &str, deny: &str) -> Permissions {
        let list = SubjectRules {
            allow: Some(vec![allow.replace('@', CLIENT_ID)]),
            deny: vec![deny.replace('@', CLIENT_ID)],
        };
        Permissions::new(PermissionRules {
            publish: list.clone(),
            subscribe: list,
            ..PermissionRules::default()
        })
    }

    #[test]
    fn a_device_reaches_only_the_subjects_of_its_id() {
        let template = permissions("fleet.dev-@.>", "fleet.dev-@.secret");
        let device = template.with_client_id("7").expect("it fits");
        for (subject, is_allowed) in [
            ("fleet.dev-7.a", true),
            ("fleet.dev-8.a", false),
            ("fleet.dev-7.secret", false),
        ] {
            assert_eq!(device.can_publish(subject.as_bytes()), is_allowed);
            assert_eq!(device.can_subscribe(subject.as_bytes(), None), is_allowed);
            assert!(!template.can_publish(subject.as_bytes()));
        }
    }

    #[test]
    fn an_id_cannot_widen_a_permission() {
        let template = permissions("@.>", "none");
        for id in ["", "a.b", "*", ">", "a b", "+", "#"] {
            let error = template.with_client_id(id).err();
            assert_eq!(error, Some(UnfitClientId::NotOneLevel), "{id}");
            assert!(permissions("a", "b").with_client_id(id).is_ok());
        }
        for id in ["$SYS", "_INBOX"] {
            let error = template.with_client_id(id).err();
            assert_eq!(error, Some(UnfitClientId::Reserved));
            assert!(permissions("a.@", "b").with_client_id(id).is_ok());
        }
    }

    #[test]
    fn an_unknown_id_matches_one_token() {
        let template = permissions("state.@", "state.hidden");
        assert!(template.can_publish_with_any_client_id(b"state.7"));
        for subject in ["state.hidden", "state.7.a", "other.7"] {
            assert!(!template.can_publish_with_any_client_id(subject.as_bytes()));
        }
    }
}
