//! What makes claims unusable although they are signed. Servers refuse such a token as a whole, whatever
//! the time.

use std::collections::BTreeSet;

use super::{
    AccountClaims, ActivationClaims, Export, ExportKind, ExternalAuthorization, Import, NO_LIMIT,
    OperatorLimits, Permission, UserClaims, UserLimits, WeightedMapping,
};
use crate::nkey::Kind;
use crate::xkey;

/// The allowed account that stands for all.
const ANY_ACCOUNT: &str = "*";
const WHOLE_PERCENT: u32 = 100;
/// The longest description or info URL. Descriptions count characters, as the Account CRD does.
const INFO_LENGTH_MAX: usize = 8 * 1024;

#[derive(Default)]
struct Faults(Vec<String>);

impl AccountClaims {
    /// Why servers refuse these claims; empty when they do not.
    pub fn faults(&self) -> Vec<String> {
        let body = &self.body;
        let mut faults = Faults::default();
        faults.info(&body.description, &body.info_url);
        faults.imports(self);
        faults.exports(&body.exports);
        faults.granted(&body.limits, &body.imports, &body.exports);
        let defaults = body.default_permissions.as_user_limits();
        faults.permissions(&defaults);
        for (source, destinations) in &body.mappings {
            faults.mapping(source, destinations);
        }
        faults.external(&body.authorization);
        if let Some(trace) = &body.trace {
            let is_subject = is_sound(&trace.destination) && !has_wildcards(&trace.destination);
            faults.note(!is_subject, "trace destination must be a literal subject");
            let in_range = (0..=i64::from(WHOLE_PERCENT)).contains(&trace.sampling);
            faults.note(!in_range, "trace sampling must be 1 to 100");
        }
        for key in self.signers().skip(1) {
            let is_account = Kind::Account.is_public_key(key);
            faults.note(!is_account, format!("{key:?} is not a valid signing key"));
        }
        let traffic = body.cluster_traffic.as_str();
        let is_known = matches!(traffic, "" | "system" | "owner");
        faults.note(!is_known, format!("unknown cluster traffic {traffic:?}"));
        faults.0
    }

    /// Checks that the mappings can be applied. Only a push is refused for this, so that a stored JWT still loads.
    /// `expand` resolves the placeholders of a subject.
    pub fn check_mappings(
        &self,
        expand: impl Fn(&str) -> Result<String, String>,
    ) -> Result<(), String> {
        for (source, destinations) in &self.body.mappings {
            let source = expand(source).map_err(|error| format!("mapping {source:?}: {error}"))?;
            let mut seen = BTreeSet::new();
            for destination in destinations {
                let invalid = |error: String| {
                    format!("mapping {source:?} -> {:?}: {error}", destination.subject)
                };
                let to = expand(&destination.subject).map_err(invalid)?;
                subject::Transform::new(&source, &to)
                    .map_err(|error| invalid(error.to_string()))?;
                if !seen.insert((&destination.cluster, to.clone())) {
                    return Err(format!("mapping {source:?}: duplicate entry for {to:?}"));
                }
            }
        }
        Ok(())
    }
}

impl UserClaims {
    /// Why servers refuse these claims; empty when they do not.
    pub fn faults(&self) -> Vec<String> {
        let mut faults = Faults::default();
        faults.permissions(&self.body.limits);
        for network in &self.body.limits.src {
            if crate::network::parse(network).is_none() {
                faults.0.push(format!("invalid network {network:?}"));
            }
        }
        let account = &self.body.issuer_account;
        let is_account = account.is_empty() || Kind::Account.is_public_key(account);
        faults.note(!is_account, "issuer_account is not an account public key");
        faults.0
    }
}

impl Faults {
    fn note(&mut self, is_fault: bool, text: impl Into<String>) {
        if is_fault {
            self.0.push(text.into());
        }
    }

    fn subject(&mut self, subject: &str) {
        self.note(!is_sound(subject), format!("invalid subject {subject:?}"));
    }

    fn info(&mut self, description: &str, url: &str) {
        self.note(
            description.chars().count() > INFO_LENGTH_MAX,
            "description is too long",
        );
        let is_valid = url.is_empty() || url.len() <= INFO_LENGTH_MAX && is_absolute_url(url);
        self.note(!is_valid, format!("invalid info URL {url:?}"));
    }

    fn imports(&mut self, claims: &AccountClaims) {
        // Two services of one account must not be called by the same subject here.
        let mut called: Vec<(&str, String)> = Vec::new();
        for import in &claims.body.imports {
            self.import(&claims.subject, import);
            if import.r#type != ExportKind::Service {
                continue;
            }
            let subject = called_by(import);
            let overlaps = |(account, other): &(&str, String)| {
                let (one, other) = (subject.as_bytes(), other.as_bytes());
                *account == import.account
                    && (subject::is_subset(one, other) || subject::is_subset(other, one))
            };
            let is_taken = called.iter().any(overlaps);
            self.note(
                is_taken,
                format!("overlapping service import subjects: {subject:?}"),
            );
            called.push((&import.account, subject));
        }
    }

    fn import(&mut self, importer: &str, import: &Import) {
        let is_service = import.r#type == ExportKind::Service;
        let subject = &import.subject;
        self.subject(subject);
        self.note(
            import.account.is_empty(),
            format!("import {subject:?} has no account"),
        );
        for text in [&import.account, &import.to] {
            self.note(
                has_whitespace(text),
                format!("import {subject:?}: {text:?} contains whitespace"),
            );
        }
        self.note(
            is_service && import.allow_trace,
            format!("import {subject:?}: allow_trace is only valid for stream imports"),
        );
        self.note(
            !is_service && import.share,
            format!("import {subject:?}: share is only valid for service imports"),
        );
        if !import.local_subject.is_empty() {
            self.note(
                !import.to.is_empty(),
                format!("import {subject:?} has both to and local_subject"),
            );
            self.note(
                !renames(&import.local_subject, subject),
                format!(
                    "import {subject:?}: local subject {:?} is not a valid mapping of the subject",
                    import.local_subject
                ),
            );
        }
        if import.token.is_empty() {
            return;
        }
        let fits = ActivationClaims::decode(&import.token)
            .is_ok_and(|activation| activates(&activation, importer, import));
        self.note(
            !fits,
            format!("import {subject:?} has an invalid or mismatched activation token"),
        );
    }

    fn exports(&mut self, exports: &[Export]) {
        for export in exports {
            self.export(export);
        }
        for (at, export) in exports.iter().enumerate() {
            let contains = |(other_at, other): (usize, &Export)| {
                other_at != at
                    && other.r#type == export.r#type
                    && subject::is_subset(export.subject.as_bytes(), other.subject.as_bytes())
            };
            self.note(
                exports.iter().enumerate().any(contains),
                format!(
                    "export {:?} is already covered by another export",
                    export.subject
                ),
            );
        }
    }

    fn export(&mut self, export: &Export) {
        let subject = &export.subject;
        let is_service = export.r#type == ExportKind::Service;
        let response = export.response_type.as_str();
        let is_known = match is_service {
            true => matches!(response, "" | "Singleton" | "Stream" | "Chunked"),
            false => response.is_empty(),
        };
        self.subject(subject);
        self.note(
            !is_known,
            format!("export {subject:?} has an invalid response type {response:?}"),
        );
        let for_services =
            export.allow_trace || export.service_latency.is_some() || export.response_threshold > 0;
        self.note(
            !is_service && for_services,
            format!("stream export {subject:?} has service-only options"),
        );
        self.note(
            export.response_threshold < 0,
            format!("export {subject:?} has a negative response threshold"),
        );
        if let Some(latency) = &export.service_latency {
            self.note(
                !is_sound(&latency.results) || has_wildcards(&latency.results),
                format!("export {subject:?}: latency results subject must be a literal subject"),
            );
        }
        self.info(&export.description, &export.info_url);
        let position = export.account_token_position;
        let token = usize::try_from(position - 1)
            .ok()
            .and_then(|at| subject.split('.').nth(at));
        self.note(
            position != 0 && token != Some("*"),
            format!("export {subject:?}: account token position {position} is not a '*' wildcard"),
        );
    }

    /// What the operator allows the account to share.
    fn granted(&mut self, limits: &OperatorLimits, imports: &[Import], exports: &[Export]) {
        let is_beyond = |limit: i64, count: usize| {
            limit != NO_LIMIT && i64::try_from(count).is_ok_and(|count| count > limit)
        };
        self.note(
            is_beyond(limits.imports, imports.len()),
            "the account contains more imports than allowed by the operator",
        );
        self.note(
            is_beyond(limits.exports, exports.len()),
            "the account contains more exports than allowed by the operator",
        );
        let restricted = limits.exports != NO_LIMIT && !limits.wildcards;
        self.note(
            restricted && exports.iter().any(|export| has_wildcards(&export.subject)),
            "the account contains wildcard exports that are not allowed by the operator",
        );
        self.note(
            limits.tiered_limits.contains_key(""),
            "JetStream limits tier has no name",
        );
    }

    fn permissions(&mut self, limits: &UserLimits) {
        let mut check = |permission: &Permission, with_queue: bool| {
            for subject in permission.allow.iter().chain(&permission.deny) {
                let mut parts = subject.split(' ');
                let is_subject = parts.next().is_some_and(is_sound);
                let is_queue = parts
                    .next()
                    .is_none_or(|queue| with_queue && is_sound(queue));
                if !is_subject || !is_queue || parts.next().is_some() {
                    self.0
                        .push(format!("invalid subject {subject:?} in permissions"));
                }
            }
        };
        check(&limits.subscribe, true);
        check(&limits.publish, false);
    }

    fn mapping(&mut self, source: &str, destinations: &[WeightedMapping]) {
        self.subject(source);
        for destination in destinations {
            self.subject(&destination.subject);
            let of_cluster = destinations
                .iter()
                .filter(|other| other.cluster == destination.cluster);
            let sum: u32 = of_cluster.map(weight).sum();
            self.note(
                sum > WHOLE_PERCENT,
                format!("mapping weights of {source:?} exceed 100%"),
            );
        }
    }

    fn external(&mut self, external: &ExternalAuthorization) {
        let accounts = &external.allowed_accounts;
        self.note(
            !accounts.is_empty() && external.auth_users.is_empty(),
            "authorization has allowed accounts but no users",
        );
        for user in &external.auth_users {
            let is_user = Kind::User.is_public_key(user);
            self.note(!is_user, format!("{user:?} is not a user public key"));
        }
        for account in accounts {
            let is_account = match account.as_str() {
                ANY_ACCOUNT => accounts.len() == 1,
                key => Kind::Account.is_public_key(key),
            };
            self.note(
                !is_account,
                format!("{account:?} is not an account public key"),
            );
        }
        let key = &external.xkey;
        self.note(
            !key.is_empty() && !xkey::is_public_key(key),
            format!("{key:?} is not a public curve key"),
        );
    }
}

/// Servers take what the tools that make tokens take, which is more than what can match.
fn is_sound(subject: &str) -> bool {
    !has_whitespace(subject) && subject.split('.').all(|token| !token.is_empty())
}

/// Whitespace separates arguments and operations on the wire. nats-server only checks for spaces.
fn has_whitespace(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_whitespace())
}

/// Whether a URL has a scheme and a host.
fn is_absolute_url(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, rest)| {
        let host = rest.split(['/', '?', '#', ':']).next().unwrap_or_default();
        [scheme, host]
            .iter()
            .all(|part| !part.is_empty() && !has_whitespace(part))
    })
}

fn has_wildcards(subject: &str) -> bool {
    !subject::is_literal(subject.as_bytes())
}

fn weight(mapping: &WeightedMapping) -> u32 {
    match mapping.weight {
        0 => WHOLE_PERCENT,
        weight => u32::from(weight),
    }
}

/// The subject by which a service is called in the importing account. References to wildcards are
/// wildcards there.
fn called_by(import: &Import) -> String {
    if !import.to.is_empty() {
        return import.to.clone();
    }
    if import.local_subject.is_empty() {
        return import.subject.clone();
    }
    let tokens = import.local_subject.split('.');
    let tokens = tokens.map(|token| reference(token).map_or(token, |_| "*"));
    tokens.collect::<Vec<_>>().join(".")
}

/// The number in `$1`.
fn reference(token: &str) -> Option<usize> {
    token.strip_prefix('$')?.parse().ok()
}

/// Whether a local subject has a place for every wildcard of the subject it stands for.
fn renames(local: &str, subject: &str) -> bool {
    let count = |subject: &str| subject.split('.').filter(|token| *token == "*").count();
    let is_open = |subject: &str| subject.split('.').next_back() == Some(">");
    let wildcards = count(subject);
    let mut references = local.split('.').filter_map(reference);
    is_sound(local)
        && is_open(local) == is_open(subject)
        && references.clone().count() + count(local) == wildcards
        && references.all(|number| number <= wildcards)
}

fn activates(activation: &ActivationClaims, importer: &str, import: &Import) -> bool {
    let subject = match import.r#type {
        ExportKind::Service if !import.to.is_empty() => &import.to,
        _ => &import.subject,
    };
    let exporter = [&activation.issuer, &activation.body.issuer_account];
    exporter.contains(&&import.account)
        && is_sound(&activation.body.import_subject)
        && activation.subject == importer
        && activation.body.kind == import.r#type
        && subject::is_subset(
            subject.as_bytes(),
            activation.body.import_subject.as_bytes(),
        )
}

#[cfg(test)]
mod tests;
