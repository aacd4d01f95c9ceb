//! Permission templates of scoped signing keys.
//!
//! A subject of a template may have placeholders, which the user's claims fill: `{{name()}}`,
//! `{{subject()}}`, `{{account-name()}}`, `{{account-subject()}}`, `{{tag(key)}}` and
//! `{{account-tag(key)}}`. Tags may have several values; the subject is then repeated for each.
//! `{{client-id()}}` stays, for an MQTT connection to fill.

use std::collections::hash_map::{Entry, HashMap};

use super::AuthError;
use crate::CLIENT_ID;
use crate::jwt::{AccountClaims, UserClaims, UserLimits};

/// The most subjects that one list of a template may grow to.
const EXPANSIONS_MAX: usize = 4096;
/// The longest subject that a template may expand to: the default `max_control_line`.
const SUBJECT_BYTES_MAX: usize = 4096;

/// What becomes of a subject that cannot be filled to a valid one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Invalid {
    /// An allow that is dropped allows less.
    Drop,
    /// A deny that is dropped would allow more.
    Refuse,
}

/// Fills the template for a user.
pub(super) fn expand(
    template: &UserLimits,
    user: &UserClaims,
    account: &AccountClaims,
) -> Result<UserLimits, AuthError> {
    let mut limits = template.clone();
    for permission in [&mut limits.publish, &mut limits.subscribe] {
        let allowed_something = !permission.allow.is_empty();
        permission.allow = expand_list(&permission.allow, user, account, Invalid::Drop)?;
        permission.deny = expand_list(&permission.deny, user, account, Invalid::Refuse)?;
        if allowed_something && permission.allow.is_empty() {
            // An empty allow list would allow everything.
            permission.deny.push(">".to_owned());
        }
    }
    Ok(limits)
}

fn expand_list(
    list: &[String],
    user: &UserClaims,
    account: &AccountClaims,
    invalid: Invalid,
) -> Result<Vec<String>, AuthError> {
    // As in nats-server, a list with a placeholder anywhere holds subjects only, no queue groups.
    if !list.iter().any(|template| template.contains("{{")) {
        return Ok(list.to_vec());
    }
    let mut expanded = Vec::new();
    for template in list {
        let error = |reason| AuthError::Template {
            template: template.clone(),
            reason,
        };
        let mut subjects = fill(template, user, account).map_err(error)?;
        let count = subjects.len();
        // Names and tags are data: they can add neither a queue group nor another placeholder.
        let variables = template.matches(CLIENT_ID).count();
        subjects.retain(|it| {
            subject::is_valid_subscribe(it.as_bytes()) && it.matches("{{").count() == variables
        });
        if invalid == Invalid::Refuse && (count == 0 || subjects.len() < count) {
            return Err(error("expanded subject is not valid"));
        }
        expanded.extend(subjects);
        if expanded.len() > EXPANSIONS_MAX {
            return Err(error("too many tag combinations"));
        }
    }
    Ok(expanded)
}

/// Every way to fill the placeholders of one subject; none if a tag is missing. A placeholder that
/// is repeated has the same value in each place.
fn fill(
    template: &str,
    user: &UserClaims,
    account: &AccountClaims,
) -> Result<Vec<String>, &'static str> {
    // A combination is a mixed-radix number with one digit per distinct placeholder.
    let mut combinations = 1usize;
    let mut digits: HashMap<&str, (usize, Vec<&str>)> = HashMap::new();
    let mut parts = Vec::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once("{{") {
        let (placeholder, after) = after.split_once("}}").ok_or("unclosed braces")?;
        rest = after;
        parts.push((before, placeholder));
        if let Entry::Vacant(digit) = digits.entry(placeholder) {
            let values = values_of(placeholder.trim(), user, account)?;
            let (_, values) = digit.insert((combinations, values));
            combinations = combinations.saturating_mul(values.len());
        }
        if combinations > EXPANSIONS_MAX {
            return Err("too many tag combinations");
        }
    }
    let subject = |combination: usize| {
        let pieces = parts.iter().flat_map(|(before, placeholder)| {
            let (weight, values) = &digits[placeholder];
            [*before, values[combination / weight % values.len()]]
        });
        let mut subject = String::new();
        for piece in pieces.chain([rest]) {
            subject.push_str(piece);
            if subject.len() > SUBJECT_BYTES_MAX {
                return Err("expanded subject is too long");
            }
        }
        Ok(subject)
    };
    (0..combinations).map(subject).collect()
}

fn values_of<'a>(
    placeholder: &str,
    user: &'a UserClaims,
    account: &'a AccountClaims,
) -> Result<Vec<&'a str>, &'static str> {
    let (function, key) = placeholder
        .strip_suffix(')')
        .and_then(|call| call.split_once('('))
        .ok_or("unknown function")?;
    let lower = function.to_lowercase();
    let tags = match (lower.as_str(), key) {
        ("name", "") => return Ok(vec![&user.name]),
        ("client-id", "") => return Ok(vec![CLIENT_ID]),
        ("subject", "") => return Ok(vec![&user.subject]),
        ("account-name", "") => return Ok(vec![&account.name]),
        ("account-subject", "") => return Ok(vec![&account.subject]),
        // nats-server accepts `TAG(key)` but finds no tag for it.
        ("tag" | "account-tag", _) if lower != function => return Ok(Vec::new()),
        ("tag", _) => &user.tags,
        ("account-tag", _) => &account.tags,
        _ => return Err("unknown function"),
    };
    let prefix = format!("{}:", key.to_lowercase());
    Ok(tags
        .iter()
        .filter_map(|tag| tag.strip_prefix(&prefix))
        .collect())
}
