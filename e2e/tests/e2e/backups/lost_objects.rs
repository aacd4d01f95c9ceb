//! A stream whose archive has lost an object.

use super::*;

const MESSAGES: u64 = 45;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_backup_saves_the_rest_and_an_approval_lets_consumers_go_on() {
    let site = Site::start().await;
    let url = format!("file://{}", site.path("archive").display());
    let options =
        |approval: &str| format!("archive {{ url: {url:?}, after: 1s, approve: {approval:?} }}");
    let site = site.restarted(&options("")).await;
    site.stream(json!({})).await;
    let context = jetstream::new(site.client.clone());
    for _ in 0..MESSAGES {
        let sent = context.publish("s.1", vec![7; 600_000].into());
        sent.await.unwrap().await.unwrap();
    }
    let until_metric = async |site: &Site, name: &str, expected: u64| {
        until(name, async || {
            let value = site.broker.metric(name).await;
            value.filter(|it| *it == expected).ok_or(value)
        })
        .await
    };
    until_metric(&site, "weir_archive_segments", 3).await;
    let mut site = site.restarted(&options("")).await;
    let archive = cloud_storage::Store::open(&cloud_storage::Options::new(&url)).unwrap();
    archive
        .delete(&archive.list("").await.unwrap()[1].name)
        .await
        .unwrap();

    let text = site.weir("backup create repo -s SERVER").await.unwrap_err();
    until_metric(&site, "weir_archive_lost_objects", 1).await;
    let loss = site.broker.setup.json("/diagz").await["archive_losses"][0].take();
    let [first, last] = ["first_seq", "last_seq"].map(|it| loss[it].as_u64().unwrap());
    let lost = last - first + 1;
    assert_says(&text, &format!("{} messages backed up", MESSAGES - lost));
    assert_says(
        &text,
        &format!("{lost} of its messages, whose archived objects are lost"),
    );

    site.consume(&vec![true; first as usize - 1]).await;
    let approval = loss["approval"].as_str().unwrap();
    site.broker.setup.set_jetstream_options(&options(approval));
    let approved = site.broker.setup.extra.clone();
    site.broker.reconfigure(&approved);
    site.consume(&vec![true; (MESSAGES - last) as usize]).await;
    until_metric(&site, "weir_archive_lost_objects", 0).await;

    site.call("STREAM.DELETE.S", Value::Null).await;
    site.restore("").await.unwrap_err();
    site.restore("--accept-loss").await.unwrap();
    let info = site.call("STREAM.INFO.S", Value::Null).await;
    assert_eq!(info["state"]["messages"], MESSAGES - lost);
}
