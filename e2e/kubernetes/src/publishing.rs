//! The client that publishes all the time, and what it is owed.

use std::fmt;
use std::future::Ready;
use std::time::Duration;

use anyhow::ensure;
use async_nats::{Event, jetstream};
use e2e::{Ledger, Load};
use k8s_openapi::jiff::Timestamp;
use kube::Client;

use crate::endpoint::Endpoint;
use crate::lookup;
use crate::machine::Machine;

/// Between two publishes.
const EVERY: Duration = Duration::from_millis(10);
/// Acknowledgements that show that publishing goes on.
const GOES_ON: usize = 100;

/// The longest time in which nothing was acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct Pause {
    pub longest: Duration,
    /// The longest one without what the machine held up.
    pub own: Duration,
}

impl fmt::Display for Pause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.longest.is_zero() {
            return write!(out, "below 0.1 s");
        }
        write!(out, "{:.1?}", self.longest)?;
        match self.own < self.longest {
            true => write!(out, " ({:.1?} without what the machine held up)", self.own),
            false => Ok(()),
        }
    }
}

/// Publishing to one stream.
pub struct Publishing {
    client: async_nats::Client,
    context: jetstream::Context,
    stream: String,
    ledger: Ledger,
    load: Load,
}

impl Publishing {
    pub async fn start(
        client: async_nats::Client,
        stream: &str,
        subject: &str,
    ) -> anyhow::Result<Publishing> {
        let context = jetstream::new(client.clone());
        let found = context.get_stream(stream).await?;
        let messages = found.cached_info().state.messages;
        ensure!(
            messages == 0,
            "stream {stream} has {messages} messages of an earlier run; purge it first"
        );
        let ledger = Ledger::default();
        let load = ledger.steady_load(context.clone(), subject, EVERY);
        ledger.grows(GOES_ON).await;
        Ok(Publishing {
            client,
            context,
            stream: stream.to_owned(),
            ledger,
            load,
        })
    }

    pub fn context(&self) -> &jetstream::Context {
        &self.context
    }

    /// The broker that it is connected to.
    pub fn server(&self) -> String {
        self.client.server_info().server_name
    }

    /// Waits until publishing goes on; the pauses since the last call.
    pub async fn pause(&self, machine: &Machine) -> Pause {
        self.ledger.grows(GOES_ON).await;
        let pauses = self.ledger.pauses();
        let own = pauses.iter().map(|pause| {
            let held_up = machine.held_up(pause.began, pause.lasted);
            pause.lasted.saturating_sub(held_up)
        });
        let longest = pauses.iter().map(|pause| pause.lasted).max();
        Pause {
            longest: longest.unwrap_or_default(),
            own: own.max().unwrap_or_default(),
        }
    }

    /// Ends publishing. Returns the record of the acknowledged messages, and their number.
    pub async fn end(self) -> (Ledger, usize) {
        let acked = self.load.end().await;
        (self.ledger, acked)
    }

    /// Ends publishing and checks that the stream has every acknowledged message; their number.
    pub async fn settle(self) -> usize {
        let acked = self.load.end().await;
        let read = e2e::read_stream(&self.context, &self.stream).await;
        self.ledger.check(&read);
        acked
    }
}

/// Says when something happens to a client's connection: pauses are explained by that.
fn tell(user: &str) -> impl Fn(Event) -> Ready<()> + Send + Sync + 'static {
    let user = user.to_owned();
    move |event| {
        let now = Timestamp::now().strftime("%H:%M:%S");
        println!("      {now} client {user}: {event}");
        std::future::ready(())
    }
}

/// Connects as a User does: with nothing but its Secret.
pub async fn connect(
    client: &Client,
    namespace: &str,
    secret: &str,
) -> anyhow::Result<async_nats::Client> {
    connect_with(client, namespace, secret, std::convert::identity).await
}

/// The same, after `adapt` has changed the endpoint that the Secret names.
pub async fn connect_with(
    client: &Client,
    namespace: &str,
    secret: &str,
    adapt: impl FnOnce(Endpoint) -> Endpoint,
) -> anyhow::Result<async_nats::Client> {
    let endpoint = adapt(Endpoint::of_user(client, namespace, secret).await?);
    let credentials = lookup::credentials(client, namespace, secret).await?;
    let options = endpoint
        .options(&credentials)?
        // It leaves a lost node within seconds.
        .connection_timeout(Duration::from_secs(1))
        .ping_interval(Duration::from_secs(1))
        .event_callback(tell(secret))
        .reconnect_delay_callback(|_| Duration::from_millis(50));
    Ok(options.connect(endpoint.url()).await?)
}
