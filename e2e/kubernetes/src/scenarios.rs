//! What is shown, in order. Later scenarios use what earlier ones made.

mod addresses;
mod backups;
mod bridges;
mod cert_manager;
mod chart;
mod client_ca;
mod converted;
mod copied_volumes;
mod credentials;
mod dead_letters;
mod default_tls;
mod flux;
mod following;
mod full_volume;
mod gitops;
mod grants;
mod imported;
mod imported_backup;
mod install;
mod isolation;
mod last_applied;
mod links;
mod losses;
mod monitoring;
mod mqtt;
mod placement;
mod platform;
mod plugin;
mod policies;
mod pools;
mod pruned;
mod quorum_loss;
mod refusals;
mod release;
mod repairs;
mod restored_volumes;
mod revocation;
mod rolls;
mod routes;
mod scale;
mod scaling;
mod secrets;
mod shared_backups;
mod site;
mod switches;
mod tenants;
mod tls;
mod token_login;
mod topology;
mod uninstall;
mod zones;

use futures::future::LocalBoxFuture;

use crate::world::World;

/// How a scenario ended.
pub enum Outcome {
    /// What was seen.
    Passed(String),
    /// Why it cannot be shown here.
    Skipped(String),
    /// What went wrong.
    Failed(String),
}

type Run = for<'a> fn(&'a mut World) -> LocalBoxFuture<'a, anyhow::Result<Outcome>>;

/// One thing that is shown.
pub struct Scenario {
    pub name: &'static str,
    /// Nothing after it makes sense without it.
    pub is_needed: bool,
    pub run: Run,
}

impl Scenario {
    /// Whether words of the command line ask for it; no words ask for all.
    pub fn is_wanted(&self, only: &[String]) -> bool {
        let is_named = only.iter().any(|word| self.name.contains(word.as_str()));
        self.is_needed || only.is_empty() || is_named
    }
}

const fn needed(name: &'static str, run: Run) -> Scenario {
    Scenario {
        name,
        is_needed: true,
        run,
    }
}

const fn shown(name: &'static str, run: Run) -> Scenario {
    Scenario {
        name,
        is_needed: false,
        run,
    }
}

#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Suite {
    /// Day-to-day operation of one Cluster under load.
    Operation,
    /// Backups, disasters and platforms.
    Recovery,
    /// Bridges; needs their image.
    Bridges,
    /// Flux, cert-manager and Helm 4.
    Gitops,
    /// The benchmark of the operator.
    Scale,
}

impl Suite {
    pub fn scenarios(self) -> &'static [Scenario] {
        match self {
            Suite::Operation => ALL,
            Suite::Recovery => RECOVERY,
            Suite::Bridges => BRIDGES,
            Suite::Gitops => GITOPS,
            Suite::Scale => SCALE,
        }
    }
}

/// The operator watches all namespaces. Each scenario creates its own and deletes it at the end.
const RECOVERY: &[Scenario] = &[
    // First, because the others need the operator.
    needed("install", |world| Box::pin(install::cluster_wide(world))),
    shown("chart values", |world| Box::pin(chart::values(world))),
    shown("chart applied with kubectl", |world| {
        Box::pin(chart::applied_with_kubectl(world))
    }),
    shown("platform assigns IDs", |world| {
        Box::pin(platform::assigned_ids(world))
    }),
    shown("platform quota and other causes", |world| {
        Box::pin(platform::causes(world))
    }),
    shown("pod template", |world| {
        Box::pin(platform::pod_template(world))
    }),
    shown("restart and rebalance", |world| {
        Box::pin(platform::restart_and_rebalance(world))
    }),
    shown("following the operator", |world| {
        Box::pin(following::on_approval(world))
    }),
    shown("client CA rotation", |world| {
        Box::pin(client_ca::rotated(world))
    }),
    shown("each zone powered off", |world| {
        Box::pin(zones::each_powered_off(world))
    }),
    shown("dead node", |world| Box::pin(zones::dead_node(world))),
    shown("quorum lost", |world| {
        Box::pin(quorum_loss::recovered(world))
    }),
    shown("quorum of a stream lost", |world| {
        Box::pin(quorum_loss::of_a_stream(world))
    }),
    shown("volumes restored from snapshots", |world| {
        Box::pin(restored_volumes::wait_for_the_witness(world))
    }),
    shown("converted logins and the console", |world| {
        Box::pin(converted::moved_in(world))
    }),
    shown("dead letters", |world| {
        Box::pin(dead_letters::copied_and_redriven(world))
    }),
    shown("volumes in another namespace", |world| {
        Box::pin(copied_volumes::in_another_namespace(world))
    }),
    shown("pruned namespace", |world| {
        Box::pin(pruned::reverted(world))
    }),
    shown("protected namespace rescued", |world| {
        Box::pin(copied_volumes::rescued(world))
    }),
    shown("backups and a lost namespace", |world| {
        Box::pin(backups::namespace_lost(world))
    }),
    shown("backups of a shared Cluster", |world| {
        Box::pin(shared_backups::with_tenant(world))
    }),
    shown("imported backup", |world| {
        Box::pin(imported_backup::restored(world))
    }),
    // Last, because it retires the key that signed the API tokens of all earlier pods.
    shown("ServiceAccount login", |world| {
        Box::pin(token_login::rotated(world))
    }),
];

const BRIDGES: &[Scenario] = &[
    needed("install", |world| Box::pin(install::cluster_wide(world))),
    shown("life cycle of Bridges", |world| {
        Box::pin(bridges::life_cycle(world))
    }),
];

const GITOPS: &[Scenario] = &[
    needed("install", |world| Box::pin(install::cluster_wide(world))),
    shown("Flux", |world| Box::pin(flux::life_of_a_repository(world))),
    shown("cert-manager", |world| {
        Box::pin(cert_manager::issued_and_renewed(world))
    }),
    shown("Helm 4", |world| Box::pin(flux::helm_waits(world))),
];

const SCALE: &[Scenario] = &[
    needed("install", |world| Box::pin(install::cluster_wide(world))),
    shown("10,000 resources", |world| Box::pin(scale::measured(world))),
];

const ALL: &[Scenario] = &[
    // First, because it needs a Kubernetes without Weir.
    shown("upgrade from a release", |world| {
        Box::pin(release::upgraded(world))
    }),
    needed("install", |world| Box::pin(install::install(world))),
    shown("refusal at apply", |world| {
        Box::pin(refusals::at_apply(world))
    }),
    needed("apply", |world| Box::pin(install::apply(world))),
    shown("refused changes", |world| {
        Box::pin(refusals::of_changes(world))
    }),
    shown("GitOps", |world| Box::pin(gitops::conditions(world))),
    shown("maintenance window", |world| {
        Box::pin(switches::maintenance_window(world))
    }),
    shown("last applied spec", |world| {
        Box::pin(last_applied::refused_and_postponed(world))
    }),
    shown("pause", |world| Box::pin(switches::paused(world))),
    shown("hibernation", |world| Box::pin(switches::hibernated(world))),
    shown("broken by hand", |world| {
        Box::pin(repairs::broken_by_hand(world))
    }),
    shown("pools, objects and a full volume", |world| {
        Box::pin(pools::with_objects(world))
    }),
    shown("addresses of brokers", |world| {
        Box::pin(addresses::of_brokers(world))
    }),
    shown("imported key", |world| Box::pin(imported::key(world))),
    shown("deletion protection", |world| {
        Box::pin(switches::protected(world))
    }),
    shown("tenants", |world| Box::pin(tenants::apart(world))),
    shown("tenants of other namespaces", |world| {
        Box::pin(tenants::abroad(world))
    }),
    shown("sharing", |world| Box::pin(tenants::sharing(world))),
    shown("secret template", |world| {
        Box::pin(secrets::template(world))
    }),
    shown("credentials renewed", |world| {
        Box::pin(credentials::issued(world))
    }),
    shown("drift", |world| Box::pin(topology::drift(world))),
    shown("removed field", |world| {
        Box::pin(topology::removed_field(world))
    }),
    shown("approval", |world| Box::pin(topology::approval(world))),
    shown("conflict", |world| Box::pin(topology::conflict(world))),
    shown("retain and delete", |world| {
        Box::pin(topology::deletion(world))
    }),
    shown("kubectl weir", |world| Box::pin(plugin::asked(world))),
    shown("operator upgraded", |world| {
        Box::pin(install::upgrade(world))
    }),
    shown("routes authenticated", |world| {
        Box::pin(routes::authenticated(world))
    }),
    shown("route CA rotation", |world| {
        Box::pin(routes::rotated(world))
    }),
    shown("pod deleted", |world| Box::pin(losses::pod_deleted(world))),
    shown("volume lost", |world| Box::pin(losses::volume_lost(world))),
    shown("missing image and a new one", |world| {
        Box::pin(rolls::image(world))
    }),
    shown("volumes grow", |world| Box::pin(rolls::volumes(world))),
    shown("operator killed in a roll", |world| {
        Box::pin(rolls::operator_killed(world))
    }),
    shown("credentials ended", |world| {
        Box::pin(credentials::ended(world))
    }),
    shown("placement", |world| {
        Box::pin(placement::by_node_label(world))
    }),
    shown("metrics", |world| Box::pin(monitoring::metrics(world))),
    shown("node lost", |world| Box::pin(losses::node_lost(world))),
    shown("alerts", |world| Box::pin(monitoring::alerts(world))),
    // Afterwards two brokers may share a node, and the loss of that one would stop the stream.
    shown("scale and placement in zones", |world| {
        Box::pin(scaling::up_and_down(world))
    }),
    shown("uninstall", |world| Box::pin(uninstall::keeps_data(world))),
    // From here on the operator watches all namespaces.
    shown("revocation", |world| Box::pin(revocation::every_way(world))),
    shown("revocation while brokers are down", |world| {
        Box::pin(revocation::brokers_down(world))
    }),
    shown("grants by name", |world| Box::pin(grants::by_name(world))),
    shown("policies", |world| {
        Box::pin(policies::outlast_declarations(world))
    }),
    shown("isolation of imports", |world| {
        Box::pin(isolation::imports(world))
    }),
    shown("isolation by quota", |world| {
        Box::pin(isolation::quota(world))
    }),
    shown("isolation of Secrets", |world| {
        Box::pin(isolation::secrets(world))
    }),
    shown("default TLS", |world| {
        Box::pin(default_tls::on_every_listener(world))
    }),
    shown("plaintext until approved", |world| {
        Box::pin(default_tls::after_approval(world))
    }),
    shown("encryption", |world| Box::pin(tls::renewed(world))),
    shown("edge with store-and-forward", |world| {
        Box::pin(links::edge(world))
    }),
    shown("standby promoted", |world| Box::pin(links::standby(world))),
    shown("standby promoted beside its primary", |world| {
        Box::pin(links::switchover(world))
    }),
    shown("gateway between regions", |world| {
        Box::pin(links::gateway(world))
    }),
    shown("MQTT session", |world| Box::pin(mqtt::session(world))),
    needed("nothing acknowledged is lost", |world| {
        Box::pin(uninstall::settle(world))
    }),
    shown("cluster deleted", |world| {
        Box::pin(uninstall::cluster_deleted(world))
    }),
];
