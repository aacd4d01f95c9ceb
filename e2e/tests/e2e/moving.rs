//! Replicas move to other brokers while clients publish.

use async_nats::jetstream::stream;
use e2e::{Cluster, Ledger, create_stream, read_stream, stream_config, until};
use serde_json::{Value, json};

/// Time between two messages of a load.
const PACE: std::time::Duration = std::time::Duration::from_millis(20);

/// The names of the brokers that hold a stream, and whether a move is under way.
async fn holders(cluster: &Cluster, name: &str) -> Result<(Vec<String>, bool), String> {
    let client = cluster.client().await;
    let answer = client.request(format!("$JS.API.STREAM.INFO.{name}"), "".into());
    let answer = answer.await.map_err(|error| error.to_string())?;
    let info: Value = serde_json::from_slice(&answer.payload).map_err(|e| e.to_string())?;
    let info = &info["cluster"];
    let replicas = info["replicas"].as_array().cloned().unwrap_or_default();
    let mut names: Vec<String> = replicas
        .iter()
        .map(|peer| &peer["name"])
        .chain([&info["leader"]])
        .filter_map(|name| name.as_str().map(str::to_owned))
        .collect();
    names.sort();
    Ok((names, info.get("desired").is_some()))
}

/// Waits until a stream is at rest on `count` brokers; returns their names.
pub async fn at_rest(cluster: &Cluster, name: &str, count: usize) -> Vec<String> {
    until("the stream is where it belongs", async || {
        match holders(cluster, name).await? {
            (names, false) if names.len() == count => Ok(names),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

/// Removes a broker from the cluster. After an attempt whose response was lost, it is "not a member".
async fn remove(cluster: &Cluster, asked: usize, peer: &str) {
    let mut attempts = 0;
    until("the broker is removed", async || {
        attempts += 1;
        let removed = cluster.system_request(asked, "$JS.API.SERVER.REMOVE", json!({"peer": peer}));
        match removed.await {
            Err(error) if attempts == 1 || !error.contains("10044") => Err(error),
            _ => Ok(()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_gets_more_and_fewer_replicas_while_it_is_published_to() {
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("GROWS", 1)).await;
    let ledger = Ledger::default();
    let load = ledger.steady_load(context.clone(), "grows", PACE);
    ledger.publish_all(&context, "grows", 500).await;
    for replicas in [3, 1, 2] {
        ledger.longest_pause();
        let updated = context.update_stream(stream_config("GROWS", replicas));
        updated.await.expect("the stream is updated");
        at_rest(&cluster, "GROWS", replicas).await;
        ledger.grows(30).await;
        eprintln!(
            "{replicas} replicas: longest pause {:?}",
            ledger.longest_pause()
        );
    }
    load.end().await;
    ledger.check(&read_stream(&context, "GROWS").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn everything_leaves_an_evacuated_broker() {
    let mut cluster = Cluster::start(4).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("MOVES", 3)).await;
    create_stream(&context, &stream_config("ALONE", 1)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "moves", 300).await;
    let number = cluster.settled(&context, "MOVES").await;
    let leaver = format!("n{number}");
    let asked = (number + 1) % 4;
    let load = ledger.steady_load(context.clone(), "moves", PACE);
    ledger.grows(30).await;

    ledger.longest_pause();
    let evacuate = async |peer: &str, cancel: bool| {
        let body = match cancel {
            true => json!({"peer": peer, "cancel": true}),
            false => json!({"peer": peer}),
        };
        let subject = "$JS.API.SERVER.EVACUATE";
        cluster.system_request(asked, subject, body).await
    };
    evacuate(&leaver, false)
        .await
        .expect("the others have room");
    let empty = [
        ("evacuating", json!(true)),
        ("replicas", json!(0)),
        ("leaders", json!(0)),
        ("safe", json!(true)),
    ];
    cluster.wait_for_safez(asked, &leaver, &empty).await;
    let names = at_rest(&cluster, "MOVES", 3).await;
    assert!(!names.contains(&leaver), "{leaver} still holds: {names:?}");
    ledger.grows(30).await;
    eprintln!("evacuation: longest pause {:?}", ledger.longest_pause());

    // Three brokers are left for streams of three replicas: none of them can be emptied.
    let next = format!("n{asked}");
    let refused = evacuate(&next, false).await.expect_err("there is no room");
    assert!(
        refused.contains("10005") && refused.contains("MOVES"),
        "{refused}"
    );
    create_stream(&context, &stream_config("LATER", 3)).await;
    let names = at_rest(&cluster, "LATER", 3).await;
    assert!(
        !names.contains(&leaver),
        "{leaver} got a new stream: {names:?}"
    );

    evacuate(&leaver, true).await.expect("it is cancelled");
    cluster
        .wait_for_safez(asked, &leaver, &[("evacuating", json!(false))])
        .await;
    evacuate(&leaver, false).await.expect("it begins again");
    cluster
        .wait_for_safez(asked, &leaver, &[("evacuating", json!(true))])
        .await;
    // The operator takes it away for good, while it runs.
    remove(&cluster, asked, &leaver).await;
    until("it is no member any more", async || {
        match cluster.safez(asked, &leaver).await {
            Err(_) => Ok(()),
            Ok(page) => Err(page.to_string()),
        }
    })
    .await;
    cluster.stop(number).await;
    ledger.grows(30).await;
    load.end().await;
    ledger.check(&read_stream(&context, "MOVES").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn the_replicas_of_a_lost_broker_are_rebuilt_elsewhere() {
    let mut cluster = Cluster::start(4).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("REBUILT", 3)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "rebuilt", 300).await;
    let victim = cluster.settled(&context, "REBUILT").await;
    ledger.longest_pause();
    let load = ledger.steady_load(context.clone(), "rebuilt", PACE);
    cluster.kill(victim).await;
    ledger.grows(30).await;
    eprintln!("leader killed: longest pause {:?}", ledger.longest_pause());

    let asked = (victim + 1) % 4;
    let lost = format!("n{victim}");
    remove(&cluster, asked, &lost).await;
    let names = at_rest(&cluster, "REBUILT", 3).await;
    assert!(!names.contains(&lost), "{lost} is said to hold: {names:?}");
    cluster.settled(&context, "REBUILT").await;
    ledger.grows(30).await;
    load.end().await;
    // What was rebuilt must be worth something.
    let leader = cluster.settled(&context, "REBUILT").await;
    cluster.kill(leader).await;
    ledger.publish_all(&context, "rebuilt", 50).await;
    ledger.check(&read_stream(&context, "REBUILT").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_removed_broker_without_a_replacement_is_not_listed() {
    for is_running in [true, false] {
        let mut cluster = Cluster::start(3).await;
        let context = cluster.jetstream().await;
        create_stream(&context, &stream_config("S", 3)).await;
        cluster.settled(&context, "S").await;
        if !is_running {
            cluster.stop(2).await;
        }
        remove(&cluster, 0, "n2").await;
        until("two brokers are listed", async || {
            match holders(&cluster, "S").await? {
                (names, _) if names == ["n0", "n1"] => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }
}

/// Has a running broker carry other tags.
pub fn retag(cluster: &mut Cluster, number: usize, tags: &str) {
    let broker = cluster.brokers[number].as_mut().expect("the broker runs");
    broker.reconfigure(&format!("server_tags: [{tags}]\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_goes_where_the_tags_are_that_it_asks_for() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut setups = Cluster::setups(3, files.path());
    setups[0].extra = "server_tags: [\"disk:fast\"]\n".to_owned();
    let mut cluster = Cluster::start_with(setups).await;
    let context = cluster.jetstream().await;
    let mut tagged = stream_config("TAGGED", 1);
    tagged.placement = Some(stream::Placement {
        cluster: None,
        tags: vec!["disk:fast".into()],
    });
    create_stream(&context, &tagged).await;
    assert_eq!(at_rest(&cluster, "TAGGED", 1).await, ["n0"]);
    let ledger = Ledger::default();
    ledger.publish_all(&context, "tagged", 300).await;

    retag(&mut cluster, 0, "");
    until("the stream says what it waits for", async || {
        let client = cluster.client().await;
        let answer = client
            .request("$JS.API.STREAM.INFO.TAGGED", "".into())
            .await;
        let answer = answer.map_err(|error| error.to_string())?;
        let text = String::from_utf8_lossy(&answer.payload).into_owned();
        match text.contains("tags not matched ['disk:fast']") {
            true => Ok(()),
            false => Err(text),
        }
    })
    .await;
    retag(&mut cluster, 1, "\"disk:fast\"");
    until("the stream moves", async || {
        match holders(&cluster, "TAGGED").await? {
            (names, false) if names == ["n1"] => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    ledger.publish_all(&context, "tagged", 100).await;
    ledger.check(&read_stream(&context, "TAGGED").await);
}
