//! The body of `INFO`.

use primitives::json::is_empty;
use serde::{Deserialize, Serialize};

use crate::connect::SubjectPermission;
use crate::json::parse_lenient;

/// The body of `INFO`. The first group is always sent, the others when they say something.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerInfo {
    #[serde_with(skip_apply)]
    pub server_id: String,
    #[serde_with(skip_apply)]
    pub server_name: String,
    #[serde_with(skip_apply)]
    pub version: String,
    #[serde_with(skip_apply)]
    pub proto: i32,
    #[serde_with(skip_apply)]
    pub go: String,
    #[serde_with(skip_apply)]
    pub host: String,
    #[serde_with(skip_apply)]
    pub port: u16,
    #[serde_with(skip_apply)]
    pub headers: bool,
    /// Bytes; -1 is unlimited.
    #[serde_with(skip_apply)]
    pub max_payload: i32,

    pub git_commit: String,
    pub auth_required: bool,
    pub tls_required: bool,
    pub tls_verify: bool,
    pub tls_available: bool,
    pub jetstream: bool,
    pub ip: String,
    pub client_id: u64,
    pub client_ip: String,
    pub nonce: String,
    pub cluster: String,
    pub cluster_dynamic: bool,
    pub domain: String,
    pub connect_urls: Vec<String>,
    pub ws_connect_urls: Vec<String>,
    /// Lame duck mode.
    pub ldm: bool,
    /// The answer to the client's `CONNECT`.
    pub connect_info: bool,
    pub remote_account: String,
    pub acc_is_sys: bool,
    pub api_lvl: u64,
    pub xkey: String,

    // Between servers.
    pub compression: String,
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    pub lnoc: bool,
    pub lnocu: bool,
    pub ln: bool,
    pub info_on_connect: bool,
    pub route_pool_size: i64,
    pub route_pool_idx: i64,
    pub route_account: String,
    pub route_acc_add_reqid: String,
    pub gossip_mode: u64,
    pub gateway: String,
    pub gateway_urls: Vec<String>,
    pub gateway_url: String,
    pub gateway_cmd: u64,
    /// Base64.
    pub gateway_cmd_payload: String,
    pub gateway_nrp: bool,
    pub gateway_iom: bool,
    /// Present on a leafnode port, even if empty: nats-server before 2.15 recognises the port by it.
    pub leafnode_urls: Option<Vec<String>>,
    /// The version of Weir's additions to the protocols between servers; 0 for nats-server. Version 2 adds
    /// [pauses](crate::route::Op::Pause), and is the first that routes announce. Version 3 reads
    /// [LZ4](crate::route::block::pack_lz4) on compressed links.
    pub weir_link: u64,
    /// The most bytes of headers and payload that a hub accepts in one message on this leafnode link.
    pub weir_max_message: Option<usize>,
}

impl ServerInfo {
    /// Parses the JSON of an `INFO` line.
    pub fn parse(json: &[u8]) -> Result<ServerInfo, serde_json::Error> {
        parse_lenient(json)
    }

    /// The JSON text.
    pub fn to_json(&self) -> Vec<u8> {
        // Strings, numbers and lists of strings always serialise.
        serde_json::to_vec(self).unwrap_or_default()
    }
}
