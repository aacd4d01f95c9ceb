//! What an account shares with others, and how it maps subjects.

use std::collections::BTreeMap;

use primitives::json::is_empty;
use serde::Serialize;
use serde_json::Value;
use sockets::{Access, Account, Export, Hub, Import, Latency, ResponseKind, Sampling, ShareKind};

#[derive(Debug, Serialize)]
pub struct MappedTo {
    pub subject: String,
    /// Percent.
    pub weight: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Debug, Default, Serialize)]
pub struct ExportInfo {
    #[serde_with(skip_apply)]
    pub subject: String,
    #[serde(rename = "type")]
    #[serde_with(skip_apply)]
    pub kind: &'static str,
    pub token_req: bool,
    pub response_type: Option<&'static str>,
    pub service_latency: Option<LatencyInfo>,
    pub account_token_position: u32,
    /// Accounts the export is for, if it is not for all.
    pub approved_accounts: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct LatencyInfo {
    /// Percent, or `headers`.
    pub sampling: Value,
    pub results: String,
}

#[derive(Debug, Default, Serialize)]
pub struct ImportInfo {
    pub subject: String,
    pub account: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    pub local_subject: String,
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// No export allows it.
    pub invalid: bool,
    pub share: bool,
    /// Whether the response latency is tracked.
    pub tracking: bool,
    /// The headers of the request that enabled tracking.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tracking_header: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<LatencyInfo>,
}

impl From<&Latency> for LatencyInfo {
    fn from(latency: &Latency) -> LatencyInfo {
        LatencyInfo {
            sampling: match latency.sampling {
                Sampling::Percent(percent) => percent.into(),
                Sampling::Headers => "headers".into(),
            },
            results: latency.subject.clone(),
        }
    }
}

impl From<&Export> for ExportInfo {
    fn from(export: &Export) -> ExportInfo {
        let is_service = export.kind == ShareKind::Service;
        ExportInfo {
            subject: export.subject.clone(),
            kind: kind_name(export.kind),
            token_req: matches!(export.access, Access::Activation { .. }),
            response_type: is_service.then_some(match export.responses {
                ResponseKind::Singleton => "Singleton",
                ResponseKind::Stream => "Streamed",
                ResponseKind::Chunked => "Chunked",
            }),
            service_latency: export.latency.as_ref().map(LatencyInfo::from),
            account_token_position: match export.access {
                Access::TokenPosition(position) => position,
                _ => 0,
            },
            approved_accounts: match &export.access {
                Access::Accounts(names) => names.clone(),
                _ => Vec::new(),
            },
        }
    }
}

pub(super) fn mappings(account: &Account) -> BTreeMap<String, Vec<MappedTo>> {
    let shown = account.mappings().into_iter().map(|mapping| {
        let destinations = mapping.destinations.into_iter().map(|to| MappedTo {
            subject: to.subject,
            weight: to.weight_percent,
            cluster: to.cluster,
        });
        (mapping.source, destinations.collect())
    });
    shown.collect()
}

pub(super) fn imports(hub: &Hub, account: &str, imports: &[Import]) -> Vec<ImportInfo> {
    let shown = imports.iter().map(|import| {
        let local = import.local.as_ref().unwrap_or(&import.subject);
        let export = hub.router.export_behind(account, import);
        let latency = export.as_ref().and_then(|export| export.latency.as_ref());
        ImportInfo {
            subject: import.subject.clone(),
            account: import.account.clone(),
            to: (import.kind == ShareKind::Service).then(|| local.clone()),
            local_subject: local.clone(),
            kind: kind_name(import.kind),
            invalid: export.is_none(),
            share: import.share,
            tracking: false,
            tracking_header: BTreeMap::new(),
            latency: latency.map(LatencyInfo::from),
        }
    });
    shown.collect()
}

pub(super) fn responses(account: &Account) -> BTreeMap<String, ImportInfo> {
    let shown = account.pending_responses().into_iter().map(|owed| {
        let import = ImportInfo {
            subject: owed.reply,
            account: owed.account,
            to: Some(owed.subject.clone()),
            local_subject: owed.subject.clone(),
            kind: kind_name(ShareKind::Service),
            invalid: false,
            share: owed.share,
            tracking: owed.latency.is_some(),
            tracking_header: owed.trace_headers,
            latency: owed.latency.as_ref().map(LatencyInfo::from),
        };
        (owed.subject, import)
    });
    shown.collect()
}

pub(super) fn kind_name(kind: ShareKind) -> &'static str {
    match kind {
        ShareKind::Stream => "stream",
        ShareKind::Service => "service",
    }
}
