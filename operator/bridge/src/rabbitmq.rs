//! RabbitMQ, over AMQP 0.9.1. The bridge declares nothing: queues, exchanges and bindings are their owner's.

mod properties;
mod source;

use std::collections::HashSet;
use std::future::ready;
use std::task::Poll;

use anyhow::{Context, Result, anyhow, ensure};
use async_trait::async_trait;
use bridge_spec::template::{SAME_SUBJECT, Template};
use bridge_spec::{BridgeId, RabbitMqSink, Server};
use futures::FutureExt;
use lapin::options::{BasicPublishOptions, ExchangeDeclareOptions};
use lapin::tcp::{OwnedIdentity, OwnedTLSConfig};
use lapin::types::ShortString;
use lapin::uri::AMQPUri;
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};

pub use self::source::{QueueSource, Requeued};
use crate::endpoint::{CONFIRM_TIMEOUT, PEER_TIMEOUT, Sink, within};
use crate::message::{Cause, Message, pending};
use crate::secrets::Secrets;
use crate::tls::ClientPem;
use crate::window::Window;

/// What a failure can repeat.
const DEFAULT_MAX_IN_FLIGHT: usize = 1024;
const HEARTBEAT_SECONDS: u16 = 10;

async fn connect(
    id: &BridgeId,
    server: &Server,
    secrets: &Secrets,
) -> Result<(Connection, Channel)> {
    let mut uri: AMQPUri = server.url.parse().map_err(|error| anyhow!("{error}"))?;
    if uri.vhost.is_empty() {
        uri.vhost = "/".to_owned();
    }
    uri.query.heartbeat.get_or_insert(HEARTBEAT_SECONDS);
    uri.query.connection_timeout = Some(PEER_TIMEOUT.as_millis() as u64);
    if let Some(credentials) = &server.credentials {
        let login = &mut uri.authority.userinfo;
        (login.username, login.password) = secrets.username_and_password(credentials)?;
    }
    let pem = ClientPem::read(server.tls.as_ref(), secrets)?;
    let tls = OwnedTLSConfig {
        identity: pem.identity.map(|(chain, key)| OwnedIdentity::PKCS8 {
            pem: chain.into(),
            key: key.into(),
        }),
        cert_chain: pem.ca,
    };
    let properties = ConnectionProperties::default().with_connection_name(id.group().into());
    let connection = Connection::connect_uri_with_config(
        uri,
        properties,
        tls,
        lapin::runtime::default_runtime()?,
    )
    .await?;
    let channel = connection.create_channel().await?;
    Ok((connection, channel))
}

pub struct ExchangeSink {
    _connection: Connection,
    channel: Channel,
    exchange: ShortString,
    /// Then an unroutable message means a missing binding, which a person can add.
    fixed_routing_key: bool,
    window: Window,
    max_in_flight: usize,
}

impl ExchangeSink {
    pub async fn open(
        id: &BridgeId,
        spec: &RabbitMqSink,
        secrets: &Secrets,
        window: Window,
    ) -> Result<ExchangeSink> {
        let (connection, channel) = connect(id, &spec.server, secrets).await?;
        channel.confirm_select(Default::default()).await?;
        let routing_key = Template::parse(spec.routing_key.as_deref().unwrap_or(SAME_SUBJECT));
        let mut sink = ExchangeSink {
            _connection: connection,
            channel,
            exchange: ShortString::try_new(spec.exchange.clone().unwrap_or_default())?,
            window,
            max_in_flight: spec
                .max_in_flight
                .map_or(Ok(DEFAULT_MAX_IN_FLIGHT), usize::try_from)?,
            fixed_routing_key: routing_key.is_ok_and(|template| template.constant().is_some()),
        };
        sink.probe().await?;
        Ok(sink)
    }

    async fn publish(&self, messages: &mut [Message]) -> Result<()> {
        let mandatory = BasicPublishOptions {
            mandatory: true,
            ..Default::default()
        };
        let mut sent = Vec::new();
        let mut failure = None;
        for message in pending(messages) {
            let (routing_key, properties) = match properties::write(message) {
                Ok(mapped) => mapped,
                Err(detail) => {
                    message.refuse(Cause::Unmappable, detail);
                    break;
                }
            };
            let id = properties.message_id().clone();
            let body = message.body();
            let mut confirm = Box::pin(async move {
                let exchange = self.exchange.clone();
                let publish =
                    self.channel
                        .basic_publish(exchange, routing_key, mandatory, &body, properties);
                publish.await?.await
            });
            // The first poll queues the frames, in order. Awaiting the publish would cost a write for each message.
            let confirm = match futures::poll!(&mut confirm) {
                Poll::Ready(result) => ready(result).left_future(),
                Poll::Pending => confirm.right_future(),
            };
            sent.push((message, id, confirm));
        }
        // lapin may attach a returned message to the confirm of another, so they are matched by ID.
        let (mut returned, mut acknowledged) = (HashSet::new(), Vec::new());
        for (message, id, confirm) in sent {
            match confirm.await {
                Ok(confirmation) => {
                    if confirmation.is_ack() {
                        self.window.confirmed();
                        acknowledged.push((message, id));
                    } else {
                        self.window.rejected();
                        failure.get_or_insert_with(|| anyhow!("a queue is full or unavailable"));
                    }
                    returned.extend(
                        confirmation
                            .take_message()
                            .map(|it| it.delivery.properties.message_id().clone()),
                    );
                }
                Err(error) => failure = Some(anyhow!(error)),
            }
        }
        for (message, id) in acknowledged {
            let detail = || {
                format!(
                    "no queue is bound to routing key {:?}",
                    message.outgoing.target
                )
            };
            if !returned.contains(&id) {
                message.confirm();
            } else if self.fixed_routing_key {
                failure.get_or_insert_with(|| anyhow!(detail()));
            } else {
                message.refuse(Cause::Refused, detail());
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

/// RabbitMQ closes the channel with `message size N is larger than [configured] max size LIMIT`.
fn size_limit(error: &anyhow::Error) -> Option<usize> {
    let text = format!("{error:#}");
    let (_, rest) = text.split_once("max size ")?;
    rest.split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

#[async_trait]
impl Sink for ExchangeSink {
    fn window(&self) -> usize {
        self.window.size(self.max_in_flight)
    }

    async fn send(&mut self, messages: &mut [Message]) -> Result<()> {
        let result = within(CONFIRM_TIMEOUT, self.publish(messages)).await;
        if let Some(limit) = result.as_ref().err().and_then(size_limit) {
            for message in pending(messages).filter(|message| message.body().len() > limit) {
                message.refuse(
                    Cause::TooLarge,
                    format_args!("RabbitMQ takes at most {limit} bytes"),
                );
            }
        }
        result.context("RabbitMQ")
    }

    async fn probe(&mut self) -> Result<()> {
        ensure!(
            self.channel.status().connected(),
            "the connection to RabbitMQ was lost"
        );
        if self.exchange.is_empty() {
            return Ok(());
        }
        let passive = ExchangeDeclareOptions {
            passive: true,
            ..Default::default()
        };
        let declaring = self.channel.exchange_declare(
            self.exchange.clone(),
            ExchangeKind::Direct,
            passive,
            Default::default(),
        );
        within(PEER_TIMEOUT, declaring).await.context("RabbitMQ")
    }
}
