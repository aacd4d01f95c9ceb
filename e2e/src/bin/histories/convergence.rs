//! Whether the cluster is healthy, and every replica has the acknowledged configuration and the same members.

use std::collections::BTreeSet;

use futures::future::{join_all, try_join_all};
use serde_json::Value;

use crate::api::Api;
use crate::catalog::Catalog;
use crate::machine::{Machine, tag_avoiding};

/// Fails with the differences. If there are none, the catalog takes on the configurations that the brokers have.
pub async fn check(machine: &Machine, api: &Api, catalog: &Catalog) -> Result<(), String> {
    // No update may still be on its way.
    try_join_all(api.all().iter().map(|it| it.is_flushed())).await?;
    let brokers = || 0..machine.size();
    let health = join_all(brokers().map(|broker| check_health(machine, broker))).await;
    let mut differences: Vec<String> = health.into_iter().filter_map(Result::err).collect();
    let pages = brokers().map(|broker| machine.page(broker, "/jsz?streams=1&config=1"));
    let pages = try_join_all(pages).await?;
    let mut agreed = Vec::new();
    for name in catalog.names() {
        let held = pages.iter().enumerate();
        let held = held.filter_map(|(broker, page)| Some((broker, stream_detail(page, &name)?)));
        match check_stream(catalog, &name, &held.collect::<Vec<_>>()) {
            Ok(config) => agreed.push((name, config)),
            Err(why) => differences.push(format!("{name} {why}")),
        }
    }
    if !differences.is_empty() {
        return Err(differences.join("\n  "));
    }
    for (name, config) in agreed {
        catalog.acknowledged(&name, &config);
    }
    Ok(())
}

async fn check_health(machine: &Machine, broker: usize) -> Result<(), String> {
    let require = async |path: &str, is_healthy: &dyn Fn(&Value) -> bool| {
        let page = machine.page(broker, path).await?;
        match is_healthy(&page) {
            true => Ok(()),
            false => Err(format!("{path} of n{broker} is {page}")),
        }
    };
    require("/healthz", &|page| page["status"] == "ok").await?;
    if !machine.is_weir {
        return Ok(());
    }
    require("/safez", &|it| it["current"] == true && it["safe"] == true).await?;
    require("/quorumz", &|page| {
        let members = list(&page["members"]);
        page["under_replicated"] == 0
            && members.len() == machine.size()
            && members.iter().all(|member| member["online"] == true)
            && members.iter().any(|member| member["peer"] == page["peer"])
    })
    .await
}

fn stream_detail<'a>(jsz: &'a Value, name: &str) -> Option<&'a Value> {
    let accounts = list(&jsz["account_details"]).iter();
    let mut streams = accounts.flat_map(|account| list(&account["stream_detail"]));
    streams.find(|stream| stream["name"] == name)
}

/// `held` has each broker that has a replica, with its view of it. Returns the configuration that they agree on.
fn check_stream(catalog: &Catalog, name: &str, held: &[(usize, &Value)]) -> Result<Value, String> {
    let (_, first) = held.first().ok_or("is on no broker")?;
    let holders: BTreeSet<String> = held.iter().map(|(it, _)| format!("n{it}")).collect();
    let config = catalog.identify(name, &first["config"])?;
    if config["num_replicas"] != holders.len() {
        let wanted = &config["num_replicas"];
        return Err(format!("is on {holders:?}, but has {wanted} replicas"));
    }
    for (broker, view) in held {
        let fail = |why: String| Err(format!("on n{broker} {why}"));
        match catalog.identify(name, &view["config"]) {
            Ok(own) if own == config => {}
            Ok(own) => return fail(format!("has {own}, and elsewhere {config}")),
            Err(why) => return fail(why),
        }
        if config["placement"]["tags"][0] == tag_avoiding(*broker) {
            return fail(format!("is misplaced: {}", config["placement"]));
        }
        let cluster = &view["cluster"];
        // `current` here is a sample that any write in flight turns false. The health pages tell who has caught up.
        let is_online = |peer: &Value| peer["offline"] != true;
        let is_settled = members(cluster) == holders
            && cluster["leader"]
                .as_str()
                .is_some_and(|it| holders.contains(it))
            && cluster["leader"] == first["cluster"]["leader"]
            && cluster["desired"].is_null()
            && list(&cluster["replicas"]).iter().all(is_online);
        if !is_settled {
            return fail(format!("has the members {cluster}, and is on {holders:?}"));
        }
    }
    Ok(config)
}

/// The names of the leader and the followers in a stream's `cluster` object.
pub fn members(cluster: &Value) -> BTreeSet<String> {
    let followers = list(&cluster["replicas"]).iter().map(|peer| &peer["name"]);
    let names = followers.chain([&cluster["leader"]]);
    names.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn list(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::catalog::EVENTS;

    #[test]
    fn a_replica_with_another_configuration_or_other_members_has_not_converged() {
        let catalog = Catalog::new(5, true);
        let followers = ["n1", "n2"].map(|name| json!({"name": name}));
        let cluster = json!({"leader": "n0", "replicas": followers});
        let view = json!({"config": catalog.current(EVENTS), "cluster": cluster});
        let passes = |others: &[(usize, &Value)]| {
            check_stream(
                &catalog,
                EVENTS,
                &[&[(0, &view), (1, &view)], others].concat(),
            )
            .is_ok()
        };
        assert!(passes(&[(2, &view)]));
        assert!(!passes(&[]), "a replica is missing");
        assert!(!passes(&[(3, &view)]), "it is on another broker");
        assert!(!passes(&[(2, &view), (3, &view)]), "one is left over");
        for (pointer, value) in [
            ("/config/subjects/0", "other"),
            ("/cluster/replicas/0/name", "n3"),
        ] {
            let mut stale = view.clone();
            *stale.pointer_mut(pointer).expect("it is there") = value.into();
            assert!(!passes(&[(2, &stale)]), "{pointer}");
        }
    }
}
