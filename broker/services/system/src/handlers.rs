//! Builds the responses to system requests.

use std::sync::Arc;

use monitor::accessz::{self, AccesszOptions};
use monitor::options::{AccountStatzOptions, ConnzOptions, JszOptions, LeafzOptions, SubszOptions};
use monitor::safez::{self, SafezOptions};
use monitor::statsz::{self, ServerInfo};
use monitor::{
    Sources, accountz, connz, diagz, expvarz, gatewayz, healthz, ipqueuesz, jsz, leafz, profilez,
    raftz, routez, subsz, varz,
};
use wire::CloseReason;

use super::envelope::{self, BAD_REQUEST, INTERNAL_ERROR, Pages};
use super::request::{
    AccountEndpoint, Command, ConnectionOptions, Filter, RequestKind, ServerEndpoint, options,
};
use super::{Request, Shared, subscribers, user};

/// The account name that addresses all accounts.
const ALL_ACCOUNTS: &str = "PING";

/// The response, or `None` if the request is not for this server.
pub(super) async fn respond(shared: &Shared, request: &Request) -> Option<Vec<u8>> {
    let sources = &shared.sources;
    let server = statsz::server_info(sources);
    let filter: Filter = match options(&request.body) {
        // The body of this request is a subject, not JSON.
        _ if request.kind == RequestKind::ClusterSubscribers => Filter::default(),
        Ok(filter) => filter,
        Err(error) => return Some(envelope::status(&server, Some((BAD_REQUEST, error)))),
    };
    if !filter.accepts(&server) {
        return None;
    }
    let response = match request.kind {
        RequestKind::Server(endpoint) => {
            server_response(sources, &server, endpoint, &request.body).await
        }
        RequestKind::Command(command) => Ok(Some(execute(shared, &server, command, &request.body))),
        // An account with that name must not see the others.
        RequestKind::OwnAccount(AccountEndpoint::Statz)
            if request.target_account == ALL_ACCOUNTS =>
        {
            Ok(None)
        }
        RequestKind::Account(endpoint) | RequestKind::OwnAccount(endpoint) => account_response(
            sources,
            &server,
            (endpoint, &request.target_account),
            &request.body,
        ),
        RequestKind::User => {
            Ok(user::info(shared, request).map(|info| Pages(sources, &server).data(info)))
        }
        RequestKind::ClusterSubscribers => {
            Ok(Some(subscribers::count_in_cluster(shared, request).await))
        }
        RequestKind::LocalSubscribers => subscribers::count_local(shared, &request.body).map(Some),
    };
    response.unwrap_or_else(|error| Some(envelope::status(&server, Some((BAD_REQUEST, error)))))
}

/// `Err` if the options cannot be parsed.
type ResponseResult = Result<Option<Vec<u8>>, String>;

async fn server_response(
    sources: &Arc<Sources>,
    server: &ServerInfo,
    endpoint: ServerEndpoint,
    body: &[u8],
) -> ResponseResult {
    let pages = Pages(sources, server);
    Ok(Some(match endpoint {
        ServerEndpoint::Idz => envelope::identity(server),
        ServerEndpoint::Statsz => envelope::statistics(server, sources),
        ServerEndpoint::Varz => pages.data(varz::varz(sources)),
        ServerEndpoint::Subsz => pages.result(subsz::subsz(sources, &options(body)?)),
        ServerEndpoint::Connz => pages.result(connz::connz(sources, &options(body)?)),
        ServerEndpoint::Routez => pages.data(routez::routez(sources, &options(body)?)),
        ServerEndpoint::Gatewayz => pages.data(gatewayz::gatewayz(sources, &options(body)?)),
        ServerEndpoint::Leafz => pages.data(leafz::leafz(sources, &options(body)?)),
        ServerEndpoint::Accountz => pages.result(accountz::accountz(sources, &options(body)?)),
        ServerEndpoint::Jsz => {
            let options: JszOptions = options(body)?;
            if !jsz::is_asked(sources, &options) {
                return Ok(None);
            }
            pages.result(jsz::jsz(sources, &options))
        }
        ServerEndpoint::Healthz => pages.data(healthz::healthz(sources, &options(body)?)),
        ServerEndpoint::Safez => {
            let options: SafezOptions = options(body)?;
            let page = safez::safez(sources, &options).await;
            let unknown = || format!("server {:?} not found in the cluster", options.server);
            pages.result(page.ok_or_else(unknown))
        }
        ServerEndpoint::Profilez => pages.data(profilez::profilez(&options(body)?).await),
        ServerEndpoint::Diagz => pages.data(diagz::diagz(sources, &options(body)?)),
        ServerEndpoint::Accessz => {
            let options: AccesszOptions = options(body)?;
            let sources = sources.clone();
            let report = tokio::task::spawn_blocking(move || accessz::accessz(&sources, &options));
            pages.result(report.await)
        }
        ServerEndpoint::Expvarz => pages.data(expvarz::expvarz()),
        ServerEndpoint::Ipqueuesz => pages.data(ipqueuesz::ipqueuesz(sources, &options(body)?)),
        ServerEndpoint::Raftz => {
            let groups = raftz::raftz(sources, &options(body)?);
            pages.data(groups.unwrap_or_default())
        }
    }))
}

fn account_response(
    sources: &Sources,
    server: &ServerInfo,
    (endpoint, name): (AccountEndpoint, &str),
    body: &[u8],
) -> ResponseResult {
    let name = name.to_owned();
    let pages = Pages(sources, server);
    Ok(Some(match endpoint {
        AccountEndpoint::Statz => return statistics(sources, server, &name, body),
        AccountEndpoint::Subsz => {
            let mut options: SubszOptions = options(body)?;
            options.account = name;
            options.subscriptions = true;
            pages.result(subsz::subsz(sources, &options))
        }
        AccountEndpoint::Connz => {
            let mut options: ConnzOptions = options(body)?;
            options.acc = name;
            pages.result(connz::connz(sources, &options))
        }
        AccountEndpoint::Leafz => {
            let mut options: LeafzOptions = options(body)?;
            options.account = name;
            pages.data(leafz::leafz(sources, &options))
        }
        AccountEndpoint::Jsz => {
            let options: JszOptions = options(body)?;
            if !jsz::is_asked(sources, &options) {
                return Ok(None);
            }
            pages.result(jsz::account_detail(sources, &name, &options))
        }
        AccountEndpoint::Diagz => pages.data(diagz::of_accounts(sources, Some(&name))),
        AccountEndpoint::Info => pages.result(accountz::account_info(sources, &name)),
        AccountEndpoint::Conns => match accountz::account_stat(sources, &name) {
            Some(stat) => envelope::account_connections(server, stat),
            None => return Ok(None),
        },
    }))
}

/// Traffic statistics for one account, or for those named in the body. A server with nothing to
/// report does not respond.
fn statistics(sources: &Sources, server: &ServerInfo, name: &str, body: &[u8]) -> ResponseResult {
    let mut options: AccountStatzOptions = options(body)?;
    if name != ALL_ACCOUNTS {
        options.accounts = vec![name.to_owned()];
    }
    let statistics = accountz::account_statz(sources, &options);
    if statistics.account_statz.is_empty() && !options.include_unused {
        return Ok(None);
    }
    Ok(Some(Pages(sources, server).data(statistics)))
}

fn execute(shared: &Shared, server: &ServerInfo, command: Command, body: &[u8]) -> Vec<u8> {
    let outcome = match command {
        Command::Reload => (shared.reload)().map_err(|reason| (INTERNAL_ERROR, reason)),
        Command::LameDuck => target_cid(body).and_then(|cid| {
            let result = shared.hub.clients.notify_lame_duck(cid);
            result.map_err(|error| (INTERNAL_ERROR, error.to_string()))
        }),
        Command::Kick => target_cid(body).and_then(|cid| kick(shared, cid)),
    };
    envelope::status(server, outcome.err())
}

/// The ID of the connection that a command targets.
fn target_cid(body: &[u8]) -> Result<u64, (u16, String)> {
    let target: ConnectionOptions = options(body).map_err(|error| (BAD_REQUEST, error))?;
    Ok(target.cid)
}

fn kick(shared: &Shared, cid: u64) -> Result<(), (u16, String)> {
    match shared.hub.kick(cid, CloseReason::Kicked) {
        true => Ok(()),
        false => Err((INTERNAL_ERROR, "no such client or leafnode id".to_owned())),
    }
}
