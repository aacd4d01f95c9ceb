//! The part of a subject filter that permissions allow. Pure.

use std::collections::BTreeSet;

use identity::{PermissionRules, Permissions, SubjectRules};
use serde::Serialize;

/// The subjects that match one of `subjects` and none of `except`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Scope {
    pub subjects: BTreeSet<String>,
    pub except: BTreeSet<String>,
}

impl Scope {
    pub fn all() -> Scope {
        Scope::of([">".to_owned()])
    }

    pub fn of(subjects: impl IntoIterator<Item = String>) -> Scope {
        Scope {
            subjects: subjects.into_iter().collect(),
            except: BTreeSet::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.subjects.is_empty()
    }

    /// Adds a scope from the same rules, whose exceptions therefore hold for both.
    pub fn merge(&mut self, other: Scope) {
        self.subjects.extend(other.subjects);
        self.except.extend(other.except);
    }

    /// True only if it is certain.
    pub fn covers(&self, other: &Scope) -> bool {
        let is_covered = |narrow: &String| {
            let is_within = |wide: &String| subject::is_subset(narrow.as_bytes(), wide.as_bytes());
            self.subjects.contains(narrow) || self.subjects.iter().any(is_within)
        };
        self.except.is_empty() && other.subjects.iter().all(is_covered)
    }

    /// What follows `prefix` in the subjects that begin with it. The prefix may have `*` tokens.
    pub fn below(&self, prefix: &str) -> Scope {
        let filter = format!("{prefix}.>");
        let skipped = prefix.split('.').count();
        let tails = |subjects: &BTreeSet<String>| -> BTreeSet<String> {
            let common = subjects.iter().filter_map(|it| intersection(it, &filter));
            let tails = common.map(|it| Vec::from_iter(it.split('.').skip(skipped)).join("."));
            tails.collect()
        };
        Scope {
            subjects: tails(&self.subjects),
            except: tails(&self.except),
        }
    }
}

/// Permissions, applied to filters instead of single subjects.
///
/// The rules only propose candidates. The broker's own check decides on each, with subjects whose wildcards are replaced
/// by a token that no rule names. A rule that denies such a subject denies all others of its length too.
pub struct Rights {
    pub permissions: Permissions,
    rules: PermissionRules,
    /// Longer than every rule.
    unnamed_token: String,
    /// More than the tokens of any rule.
    depth: usize,
}

impl Rights {
    pub fn new(permissions: Permissions) -> Rights {
        let rules = permissions.rules().cloned().unwrap_or_default();
        let lists = [&rules.publish, &rules.subscribe];
        let entries = lists
            .iter()
            .flat_map(|it| it.allow.iter().flatten().chain(&it.deny));
        let longest = entries.clone().map(String::len).max().unwrap_or(0);
        let deepest = entries.map(|it| it.split('.').count()).max().unwrap_or(0);
        Rights {
            permissions,
            rules,
            unnamed_token: "x".repeat(longest + 1),
            depth: deepest + 1,
        }
    }

    pub fn publish(&self, filter: &str) -> Scope {
        let permits = |subject: &[u8]| self.permissions.can_publish(subject);
        self.scope(&self.rules.publish, filter, permits)
    }

    /// In any queue group, or in none.
    pub fn subscribe(&self, filter: &str) -> Scope {
        let permits = |subject: &[u8]| self.permissions.can_deliver(subject, None);
        self.scope(&self.rules.subscribe, filter, permits)
    }

    /// Subjects of every relevant length that match the filter, and no narrower rule.
    pub fn samples(&self, filter: &str) -> Vec<String> {
        let token = self.unnamed_token.as_str();
        let sample = |length: usize| {
            let tokens = filter.split('.').flat_map(|it| match it {
                "*" => vec![token],
                ">" => vec![token; length],
                literal => vec![literal],
            });
            Vec::from_iter(tokens).join(".")
        };
        let lengths = match filter.rsplit('.').next() {
            Some(">") => self.depth,
            _ => 1,
        };
        (1..=lengths).map(sample).collect()
    }

    fn scope(&self, rules: &SubjectRules, filter: &str, permits: impl Fn(&[u8]) -> bool) -> Scope {
        let allowed: Vec<&str> = match &rules.allow {
            Some(allow) => allow
                .iter()
                .filter_map(|it| it.split_whitespace().next())
                .collect(),
            None => vec![">"],
        };
        let is_permitted = |it: &String| self.samples(it).iter().any(|it| permits(it.as_bytes()));
        let candidates = allowed.iter().filter_map(|it| intersection(it, filter));
        let mut scope = Scope::of(candidates.filter(is_permitted));
        // An entry with a queue group leaves the subject open to other subscriptions.
        let denied = rules
            .deny
            .iter()
            .filter(|it| !it.contains(char::is_whitespace));
        for deny in denied {
            let common = scope
                .subjects
                .iter()
                .filter_map(|it| intersection(it, deny));
            scope.except.extend(common);
        }
        scope
    }
}

fn intersection(one: &str, other: &str) -> Option<String> {
    String::from_utf8(subject::intersection(one.as_bytes(), other.as_bytes())?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All subjects of one to `length` of these tokens.
    fn subjects(tokens: &[&str], length: usize) -> Vec<String> {
        let mut all: Vec<String> = tokens.iter().map(|it| it.to_string()).collect();
        if length > 1 {
            for tail in subjects(tokens, length - 1) {
                all.extend(tokens.iter().map(|head| format!("{head}.{tail}")));
            }
        }
        all
    }

    #[test]
    fn a_scope_holds_exactly_the_subjects_that_the_broker_permits() {
        let mut filters = subjects(&["a", "b", "*", ">"], 2);
        filters.retain(|filter| subject::is_valid_subscribe(filter.as_bytes()));
        let literals = subjects(&["a", "b", "c"], 3);
        let matches = |filter: &str, it: &str| subject::matches(filter.as_bytes(), it.as_bytes());
        for allow in &filters {
            for deny in &filters {
                let list = SubjectRules {
                    allow: Some(vec![allow.clone()]),
                    deny: vec![deny.clone(), "b.*".to_owned()],
                };
                let rights = Rights::new(Permissions::new(PermissionRules {
                    publish: list.clone(),
                    subscribe: list,
                    ..PermissionRules::default()
                }));
                for filter in &filters {
                    let scope = rights.publish(filter);
                    assert_eq!(scope, rights.subscribe(filter));
                    let mut is_any_permitted = false;
                    for it in &literals {
                        let is_permitted =
                            matches(filter, it) && rights.permissions.can_publish(it.as_bytes());
                        let is_shown = scope.subjects.iter().any(|shown| matches(shown, it))
                            && !scope.except.iter().any(|except| matches(except, it));
                        assert_eq!(is_shown, is_permitted, "{allow} {deny} {filter} {it}");
                        is_any_permitted |= is_permitted;
                    }
                    assert_eq!(
                        scope.is_empty(),
                        !is_any_permitted,
                        "{allow} {deny} {filter}"
                    );
                }
            }
        }
    }
}
