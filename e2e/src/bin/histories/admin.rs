//! Administrative requests. Under faults any of them may fail; a healthy cluster has to accept the first.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use serde_json::{Value, json};

use crate::api::{Api, Connection, Failure};
use crate::catalog::{ARCHIVE, BALLAST, Catalog, REPLICAS, STANDBY, merged, subject};
use crate::journal::Journal;
use crate::machine::{Machine, tag_avoiding};

/// Time between two requests, in milliseconds.
const PAUSE_MS: std::ops::Range<u64> = 0..400;
const SEALED: u64 = 10109;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Operation {
    /// Changes the description and a subject.
    Update,
    Scale,
    /// Places the stream on brokers other than a random one, or lifts that.
    Move,
    RemovePeer,
    StepDown,
    MetaStepDown,
    Reload,
    Seal,
    Promote,
}

use Operation::*;

/// Repetitions are weights.
const OPERATIONS: [Operation; 15] = [
    Update,
    Update,
    Update,
    Scale,
    Scale,
    Scale,
    Move,
    Move,
    RemovePeer,
    StepDown,
    StepDown,
    MetaStepDown,
    Reload,
    Seal,
    Promote,
];

pub struct Admin<'a> {
    machine: &'a Machine,
    api: &'a Api,
    catalog: &'a Catalog,
    journal: &'a Journal,
    /// Makes the description of each update unique.
    revision: Cell<u64>,
    acknowledged: RefCell<BTreeMap<Operation, u64>>,
}

impl<'a> Admin<'a> {
    pub fn new(
        machine: &'a Machine,
        api: &'a Api,
        catalog: &'a Catalog,
        journal: &'a Journal,
    ) -> Self {
        Admin {
            machine,
            api,
            catalog,
            journal,
            revision: Cell::default(),
            acknowledged: RefCell::default(),
        }
    }

    pub fn summary(&self) -> String {
        format!("administration: {:?}", self.acknowledged.borrow())
    }

    pub async fn create_all(&self) -> Result<(), Failure> {
        for name in self.catalog.names() {
            self.create(&name).await?;
        }
        for (stream, name, config) in self.catalog.consumers() {
            let call = format!("CONSUMER.CREATE.{stream}.{name}");
            let body = json!({"stream_name": stream, "config": config});
            self.api.any().patient().call(&call, &body).await?;
        }
        Ok(())
    }

    async fn create(&self, name: &str) -> Result<(), Failure> {
        let (call, config) = (format!("STREAM.CREATE.{name}"), self.catalog.initial(name));
        self.api.any().patient().call(&call, &config).await?;
        self.catalog.acknowledged(name, &config);
        Ok(())
    }

    /// On a healthy cluster: recreates the sealed and the promoted stream, and has every stream tolerate a lost store.
    pub async fn prepare_round(&self) -> Result<(), Failure> {
        let connection = self.api.any().patient();
        for name in [ARCHIVE, STANDBY] {
            if self.catalog.current(name) != self.catalog.initial(name) {
                connection.get(&format!("STREAM.DELETE.{name}")).await?;
                self.create(name).await?;
            }
        }
        for name in self.catalog.names() {
            if self.catalog.current(&name)["num_replicas"].as_u64() < Some(REPLICAS) {
                // A placement that avoids one broker may leave too few.
                if self.catalog.current(&name)["placement"].is_object() {
                    self.update(&connection, &name, &json!({"placement": null}))
                        .await?;
                }
                let changes = json!({"num_replicas": REPLICAS});
                self.update(&connection, &name, &changes).await?;
            }
        }
        Ok(())
    }

    /// On a healthy cluster: a sealed stream refuses a publish, and a promoted mirror stores one.
    pub async fn check_one_way_changes(&self) {
        let connection = self.api.any().patient();
        let publish = async |name| connection.publish(&subject(name, 0), &[], "".into()).await;
        if self.catalog.current(ARCHIVE)["sealed"] == true {
            let outcome = publish(ARCHIVE).await;
            if !outcome.as_ref().is_err_and(|it| it.code == Some(SEALED)) {
                let violation = format!("a publish to the sealed stream got {outcome:?}");
                self.journal.violation(violation);
            }
        }
        if self.catalog.current(STANDBY)["mirror"].is_null()
            && let Err(failure) = publish(STANDBY).await
        {
            let violation = format!("the promoted mirror refuses a publish: {failure}");
            self.journal.violation(violation);
        }
    }

    /// Makes random requests until it is dropped. Streams go below three replicas only if `may_shrink`.
    pub async fn run(&self, mut rng: StdRng, may_shrink: bool) {
        let mut names = self.catalog.names();
        names.retain(|name| ![ARCHIVE, STANDBY, BALLAST].contains(&name.as_str()));
        let mut operations = OPERATIONS;
        loop {
            operations.shuffle(&mut rng);
            for operation in operations {
                tokio::time::sleep(Duration::from_millis(rng.random_range(PAUSE_MS))).await;
                let name = names.choose(&mut rng).expect("there are streams");
                match self.perform(operation, name, may_shrink, &mut rng).await {
                    Ok(None) => {}
                    Ok(Some(what)) => {
                        *self.acknowledged.borrow_mut().entry(operation).or_default() += 1;
                        self.journal.log(format_args!("    {operation:?} {what}"));
                    }
                    Err(failure) => {
                        let event = format_args!("    {operation:?} failed: {failure}");
                        self.journal.log(event);
                    }
                }
            }
        }
    }

    /// Returns what was done; `None` if the operation does not apply now.
    async fn perform(
        &self,
        operation: Operation,
        name: &str,
        may_shrink: bool,
        rng: &mut StdRng,
    ) -> Result<Option<String>, Failure> {
        let (connection, config) = (self.api.any(), self.catalog.current(name));
        let brokers = self.machine.size() as u64;
        let broker = rng.random_range(0..self.machine.size());
        let fewest = if may_shrink { 1 } else { REPLICAS };
        let replicas = rng.random_range(fewest..=brokers);
        let has_spare_broker = config["num_replicas"] != brokers;
        let (name, changes) = match operation {
            Update => match config["subjects"].get(0) {
                Some(first) => {
                    let added = format!("added.{name}.{}", self.revision.get());
                    (name, json!({"subjects": [first, added]}))
                }
                None => (name, json!({})),
            },
            Scale if config["num_replicas"] != replicas => {
                (name, json!({"num_replicas": replicas}))
            }
            Move if config["placement"].is_object() => (name, json!({"placement": null})),
            Move if has_spare_broker => {
                (name, json!({"placement": {"tags": [tag_avoiding(broker)]}}))
            }
            Seal if self.catalog.current(ARCHIVE)["sealed"] != true => (
                ARCHIVE,
                json!({"sealed": true, "deny_delete": true, "deny_purge": true}),
            ),
            Promote if self.catalog.current(STANDBY)["mirror"].is_object() => (
                STANDBY,
                json!({"mirror": null, "subjects": [subject(STANDBY, ">")]}),
            ),
            RemovePeer if has_spare_broker => {
                let call = format!("STREAM.PEER.REMOVE.{name}");
                connection
                    .call(&call, &json!({"peer": format!("n{broker}")}))
                    .await?;
                return Ok(Some(format!("n{broker} of {name}")));
            }
            StepDown => {
                connection
                    .get(&format!("STREAM.LEADER.STEPDOWN.{name}"))
                    .await?;
                return Ok(Some(name.to_owned()));
            }
            MetaStepDown => {
                self.api.system().get("META.LEADER.STEPDOWN").await?;
                return Ok(Some(String::new()));
            }
            Reload => return Ok(self.machine.reload(broker).then(|| format!("n{broker}"))),
            Scale | Move | Seal | Promote | RemovePeer => return Ok(None),
        };
        self.update(connection, name, &changes).await?;
        Ok(Some(format!("{name} {changes}")))
    }

    async fn update(
        &self,
        connection: &Connection,
        name: &str,
        changes: &Value,
    ) -> Result<(), Failure> {
        let mut config = merged(&self.catalog.current(name), changes);
        let revision = self.revision.replace(self.revision.get() + 1);
        config["description"] = format!("revision {revision}").into();
        self.catalog.requested(name, &config);
        connection
            .call(&format!("STREAM.UPDATE.{name}"), &config)
            .await?;
        self.catalog.acknowledged(name, &config);
        Ok(())
    }
}
