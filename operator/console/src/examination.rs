//! Gathers what the `doctor` crate's checks need, through a login.

use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use diagnostics::{Report, Usage};
use doctor::{Listing, Observation, SAMPLE_INTERVAL, Unreachable};
use futures::StreamExt as _;
use futures::future::join_all;
use jetstream_api::account::AccountInfo;
use serde::Deserialize as _;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::failure::Failure;
use crate::json::{number, text};
use crate::query::{Name, Query};
use crate::session::{Login, Session};
use crate::{jetstream, servers};

/// For a connection, and for the reports that are requested through it.
const SERVER_TIMEOUT: Duration = Duration::from_millis(2500);
/// Longer than the 4 s for which servers collect a listing from stream leaders.
const LISTING_TIMEOUT: Duration = Duration::from_secs(8);
const LISTINGS_IN_FLIGHT: usize = 8;

/// The findings for the page. Its previous refresh is the earlier sample.
pub(crate) async fn findings(session: &Session) -> Result<Value, Failure> {
    // Brokers log and count each denied request, so it is not repeated.
    let denial = session.history.lock().1.clone();
    let reports = match denial
        .map_or_else(|| Ok(reports(session, false)), Err)?
        .await
    {
        Err(Failure::Unsupported) => Vec::new(),
        Err(denial @ Failure::Denied(_)) => {
            return Err(session.history.lock().1.insert(denial).clone());
        }
        reports => reports?,
    };
    let observation = &mut session.history.lock().0;
    // The console cannot tell, and routine renewals must not ask for attention.
    observation.renews_credentials = true;
    observation
        .samples
        .retain(|sample| reports.iter().any(|it| it.server == sample.latest.server));
    reports
        .into_iter()
        .for_each(|report| observation.add(report));
    Ok(json!({"rows": doctor::diagnose(observation).findings}))
}

async fn reports(session: &Session, with_metrics: bool) -> Result<Vec<Report>, Failure> {
    let expected = |first: &Value| number(&first["data"]["servers"]) as usize;
    let answers = session
        .ask_all(Query::Reports(with_metrics), expected)
        .await?;
    let reports = Vec::from_iter(
        answers
            .iter()
            .filter_map(|answer| Report::deserialize(&answer["data"]).ok()),
    );
    Some(reports)
        .filter(|it| !it.is_empty())
        .ok_or(Failure::Unsupported)
}

async fn in_time<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let outcome = timeout(SERVER_TIMEOUT, work).await;
    outcome.map_err(|_| Failure::Unavailable(format!("no response within {SERVER_TIMEOUT:?}")))?
}

/// Examines servers through a connection to each, so that a hung one delays nothing. `logins` come with their addresses.
///
/// # Errors
/// If the servers refuse the credentials.
pub async fn examine(
    logins: Vec<(String, Login)>,
    with_metrics: bool,
) -> Result<Observation, String> {
    let connections = logins.into_iter().map(|(address, login)| async {
        let session = Session::new(login);
        (
            in_time(session.server_name()).await.map(|_| session),
            address,
        )
    });
    let (mut observation, mut sessions, mut denial) =
        (Observation::default(), Vec::<Arc<Session>>::new(), None);
    for (connected, name) in join_all(connections).await {
        match connected {
            Ok(session) => sessions.push(session),
            Err(Failure::Denied(reason)) => denial = Some(reason),
            Err(failure) => observation.unreachable.push(Unreachable {
                name,
                error: failure.to_string(),
            }),
        }
    }
    let Some(first) = sessions.first() else {
        return denial.map_or(Ok(observation), Err);
    };
    let mut failure = sample(&sessions, false, &mut observation).await.err();
    if failure.is_none() {
        sleep(SAMPLE_INTERVAL).await;
        failure = sample(&sessions, with_metrics, &mut observation)
            .await
            .err();
    }
    observation.unseen.extend(
        failure.map(|failure| format!("disks, memory, refusals, logins and clients. {failure}")),
    );
    if observation.samples.is_empty() {
        add_plain_servers(&sessions, &mut observation).await;
    }
    if !observation.samples.iter().any(|it| it.latest.covers_server) {
        observation.unseen.push(
            "the brokers and other accounts, which need credentials of the system account"
                .to_owned(),
        );
        add_listing(first, &mut observation).await;
    }
    observation.note_silent_members();
    Ok(observation)
}

/// Adds one report of each broker that any of the sessions reaches.
async fn sample(
    sessions: &[Arc<Session>],
    with_metrics: bool,
    observation: &mut Observation,
) -> Result<(), Failure> {
    let answers = join_all(
        sessions
            .iter()
            .map(|session| in_time(reports(session, with_metrics))),
    )
    .await;
    let failure = answers.iter().find_map(|it| it.as_ref().err().cloned());
    let mut all = Vec::from_iter(answers.into_iter().flatten().flatten());
    all.sort_by(|a, b| a.server.cmp(&b.server));
    all.dedup_by(|a, b| a.server == b.server);
    let outcome = failure.filter(|_| all.is_empty()).map_or(Ok(()), Err);
    all.into_iter().for_each(|report| observation.add(report));
    outcome
}

/// For servers that make no reports: their names, and in the system account the members that do not answer.
async fn add_plain_servers(sessions: &[Arc<Session>], observation: &mut Observation) {
    let answers = in_time(servers::ping(&sessions[0]))
        .await
        .unwrap_or_default();
    let mut names = Vec::from_iter(
        answers
            .iter()
            .map(|it| text(&it["server"]["name"]).to_owned()),
    );
    for session in sessions {
        names.extend(session.server_name().await);
    }
    for server in names {
        observation.add(Report {
            server,
            covers_server: !answers.is_empty(),
            ..Report::default()
        });
    }
    let error = "it is a member of the JetStream cluster, and did not respond";
    let silent = servers::silent(&answers).into_iter();
    observation
        .unreachable
        .extend(silent.map(|name| Unreachable {
            name: name.to_owned(),
            error: error.to_owned(),
        }));
    if !answers.is_empty() {
        observation
            .unseen
            .push("streams and consumers, which need credentials of their account".to_owned());
    }
}

async fn add_listing(session: &Session, observation: &mut Observation) {
    // The reports have everything but the streams that have no replica on the brokers that answer.
    let is_reported =
        session.uses_local_api() && observation.samples.iter().any(|it| it.latest.has_jetstream);
    let listed = list(session, is_reported, &mut observation.listing);
    let outcome = timeout(LISTING_TIMEOUT, listed).await;
    match outcome.unwrap_or_else(|_| {
        Err(Failure::Unavailable(format!(
            "no response within {LISTING_TIMEOUT:?}"
        )))
    }) {
        Ok(()) => {}
        Err(Failure::Refused(error))
            if error.code() == Some(client::codes::TEMPORARILY_UNAVAILABLE) =>
        {
            observation.listing.is_unavailable = true
        }
        Err(failure) => observation
            .unseen
            .push(format!("some streams and consumers: {failure}")),
    }
}

async fn list(session: &Session, only_missing: bool, listing: &mut Listing) -> Result<(), Failure> {
    if only_missing {
        let streams = jetstream::list(session, Query::Streams, "streams", drop::<Value>).await?;
        listing.missing_streams = streams.missing;
        return Ok(());
    }
    let streams = jetstream::list(session, Query::Streams, "streams", identity).await?;
    listing.missing_streams = streams.missing;
    listing.streams = streams.rows;
    let account = session.ask(Query::AccountInfo).await?;
    listing.quotas = quotas(&client::decode("INFO", account)?);
    let consumed = listing
        .streams
        .iter()
        .filter(|it| it.state.consumer_count != 0);
    let names = Vec::from_iter(consumed.filter_map(|it| Name::new(it.name()).ok()));
    let mut pages = futures::stream::iter(&names)
        .map(|name| {
            jetstream::list(
                session,
                move |offset| Query::Consumers(name, offset),
                "consumers",
                identity::<client::ConsumerInfo>,
            )
        })
        .buffer_unordered(LISTINGS_IN_FLIGHT);
    while let Some(consumers) = pages.next().await {
        // Only those with findings are kept, so that memory does not grow with the account.
        listing.consumers.extend(
            consumers?
                .rows
                .into_iter()
                .filter(|it| !doctor::of_consumer(it).is_empty()),
        );
    }
    Ok(())
}

fn quotas(info: &AccountInfo) -> Vec<Usage> {
    let tiers = info.tiers.iter();
    let tiers = tiers.map(|(name, tier)| (format!(" of tier {name}"), tier));
    let usages = tiers
        .chain([(String::new(), &info.total)])
        .flat_map(|(suffix, tier)| {
            [
                ("file_bytes", tier.storage, tier.limits.max_storage),
                ("memory_bytes", tier.memory, tier.limits.max_memory),
                ("streams", tier.streams as u64, tier.limits.max_streams),
            ]
            .map(|(resource, used, limit)| Usage {
                account: String::new(),
                resource: format!("{resource}{suffix}"),
                used,
                limit: client::limit(limit).unwrap_or(0),
            })
        });
    usages.collect()
}
