//! The kinds of grant, withdrawal, delivery and fault, and their combinations.

use rand::{RngExt, SeedableRng, rngs::StdRng};

pub const BROKERS: usize = 3;
/// The broker that has the fault.
pub const FAULTY: usize = BROKERS - 1;

/// How grants and withdrawals reach the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// Configured accounts, and reloads.
    Configuration,
    /// JWTs in `resolver_preload`, and reloads.
    Preload,
    /// JWTs that are pushed to resolvers with a directory.
    Push,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    None,
    /// The broker is down during the withdrawal, and starts afterwards with its old directories.
    Down,
    /// The broker is killed and started right after the withdrawal.
    Restart,
    /// The broker cannot write to its resolver's directory.
    Unwritable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Granted,
    Withdrawn,
    Restored,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// A configured user's permissions in the owner's account.
    Permission,
    /// An import between configured accounts.
    Import,
    /// A configured user's login.
    Password,
    /// An import between accounts with JWTs, of an export that needs an activation token.
    Activation,
    /// The JWT of the receiver's account.
    AccountJwt,
    /// A user's JWT.
    UserJwt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    /// The user loses every permission for JetStream, but may still subscribe.
    ApiDenied,
    SubscriptionDenied,
    ImportRemoved,
    ExportRemoved,
    ActivationRevoked,
    AccountExpired,
    AccountDeleted,
    UserRemoved,
    PasswordChanged,
    UserRevoked,
    UserExpired,
    SigningKeyRemoved,
    /// The user that created the target's consumer or copy loses its credentials, which must stop nothing.
    CreatorRotated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    Subscription,
    QueueSubscription,
    /// A stream of responses to one request.
    Response,
    Pull,
    /// A pull that a `+NXT` ack has opened.
    NextPull,
    Push,
    Mirror,
    Source,
    MqttLive,
    /// A session whose device is offline while messages are published.
    MqttStored,
    LeafSubscription,
    LeafPull,
}

/// Both receivers get the same messages in the same way, but only the target loses its grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Target,
    Bystander,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum User {
    /// Publishes the messages, and is never restricted.
    Owner,
    /// Exists only for [`Withdrawal::CreatorRotated`].
    Creator,
    Receiver(Role),
}

#[derive(Debug)]
pub struct Scenario {
    pub number: usize,
    pub grant: Grant,
    pub withdrawal: Withdrawal,
    pub delivery: Delivery,
    pub fault: Fault,
    /// The receivers connect this many brokers after the stream's leader, unless the fault decides otherwise.
    pub distance: usize,
    /// A consumer either takes no acks or delivers only once, so a delivery that is used up is a lost message. An MQTT
    /// subscription has QoS 0 or 1.
    pub has_acks: bool,
    /// The number of messages that each step publishes, at least one for each broker.
    pub batch: usize,
}

impl Medium {
    /// Each grant of this medium with each of its withdrawals.
    fn withdrawals(self) -> Vec<(Grant, Withdrawal)> {
        use Withdrawal::*;
        let mut all = match self {
            Medium::Configuration => vec![
                (Grant::Permission, ApiDenied),
                (Grant::Permission, SubscriptionDenied),
                (Grant::Import, ImportRemoved),
                (Grant::Import, ExportRemoved),
                (Grant::Password, UserRemoved),
                (Grant::Password, PasswordChanged),
                (Grant::Password, CreatorRotated),
            ],
            Medium::Preload | Medium::Push => vec![
                (Grant::Activation, ImportRemoved),
                (Grant::Activation, ExportRemoved),
                (Grant::Activation, ActivationRevoked),
                (Grant::AccountJwt, AccountExpired),
                (Grant::UserJwt, UserRevoked),
                (Grant::UserJwt, UserExpired),
                (Grant::UserJwt, SigningKeyRemoved),
                (Grant::UserJwt, CreatorRotated),
            ],
        };
        if self == Medium::Push {
            all.push((Grant::AccountJwt, AccountDeleted));
        }
        all.sort_by_key(|(_, withdrawal)| withdrawal.is_expiry());
        all
    }
}

impl Fault {
    pub fn stops_broker(self) -> bool {
        matches!(self, Fault::Down | Fault::Restart)
    }

    /// The number of brokers that run all the time. They come first.
    pub fn steady_brokers(self) -> usize {
        match self.stops_broker() {
            true => FAULTY,
            false => BROKERS,
        }
    }

    pub fn replicas(self) -> usize {
        match self.stops_broker() {
            true => BROKERS,
            false => 1,
        }
    }
}

impl Grant {
    fn is_between_accounts(self) -> bool {
        matches!(self, Grant::Import | Grant::Activation | Grant::AccountJwt)
    }
}

impl Withdrawal {
    fn is_expiry(self) -> bool {
        matches!(self, Withdrawal::AccountExpired | Withdrawal::UserExpired)
    }

    fn concerns(self, grant: Grant, delivery: Delivery) -> bool {
        match self {
            Withdrawal::ApiDenied => delivery.is_consumer(),
            Withdrawal::CreatorRotated => delivery.reads_stream(),
            // Mirrors and sources depend on no user.
            _ => grant.is_between_accounts() || !delivery.is_copy(),
        }
    }
}

impl Delivery {
    const ALL: [Delivery; 12] = [
        Delivery::Subscription,
        Delivery::QueueSubscription,
        Delivery::Response,
        Delivery::Pull,
        Delivery::NextPull,
        Delivery::Push,
        Delivery::Mirror,
        Delivery::Source,
        Delivery::MqttLive,
        Delivery::MqttStored,
        Delivery::LeafSubscription,
        Delivery::LeafPull,
    ];

    /// Whether the receiver is a stream rather than a client.
    pub fn is_copy(self) -> bool {
        matches!(self, Delivery::Mirror | Delivery::Source)
    }

    pub fn is_pull(self) -> bool {
        matches!(
            self,
            Delivery::Pull | Delivery::NextPull | Delivery::LeafPull
        )
    }

    fn is_consumer(self) -> bool {
        self.is_pull() || self == Delivery::Push
    }

    pub fn reads_stream(self) -> bool {
        self.is_consumer() || self.is_copy()
    }

    pub fn is_mqtt(self) -> bool {
        matches!(self, Delivery::MqttLive | Delivery::MqttStored)
    }

    pub fn is_leaf(self) -> bool {
        matches!(self, Delivery::LeafSubscription | Delivery::LeafPull)
    }

    /// Whether the receiver's account stores anything.
    pub fn needs_storage(self) -> bool {
        self.is_copy() || self.is_mqtt()
    }
}

impl Role {
    pub const ALL: [Role; 2] = [Role::Target, Role::Bystander];

    pub fn name(self) -> &'static str {
        match self {
            Role::Target => "target",
            Role::Bystander => "bystander",
        }
    }

    pub fn event_subject(self) -> String {
        format!("events.{}", self.name())
    }

    pub fn request_subject(self) -> String {
        format!("quotes.{}", self.name())
    }

    pub fn pull_subject(self) -> String {
        format!("$JS.API.CONSUMER.MSG.NEXT.ORDERS.{}", self.name())
    }
}

impl Scenario {
    /// Every combination, and last those that expire. Without a fault, a consumer's clients receive once on the
    /// leader's broker, and once across a route.
    pub fn generate(medium: Medium, fault: Fault, seed: u64) -> Vec<Scenario> {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut scenarios = Vec::new();
        for (grant, withdrawal) in medium.withdrawals() {
            for delivery in Delivery::ALL {
                if !withdrawal.concerns(grant, delivery) {
                    continue;
                }
                let distances = match fault == Fault::None && delivery.is_consumer() {
                    true => vec![0, rng.random_range(1..BROKERS)],
                    false => vec![rng.random_range(0..BROKERS)],
                };
                let needs_acks = matches!(delivery, Delivery::NextPull | Delivery::MqttStored);
                for distance in distances {
                    scenarios.push(Scenario {
                        number: scenarios.len(),
                        grant,
                        withdrawal,
                        delivery,
                        fault,
                        distance,
                        has_acks: needs_acks || rng.random_bool(0.5),
                        batch: rng.random_range(BROKERS..=2 * BROKERS),
                    });
                }
            }
        }
        scenarios
    }

    pub fn expires(&self) -> bool {
        self.withdrawal.is_expiry()
    }

    /// Whether each receiver has an account of its own, which imports from the owner's.
    pub fn is_imported(&self) -> bool {
        self.grant.is_between_accounts() || self.delivery.is_copy()
    }

    /// Whether the target creates its push consumer on the connection that receives from it.
    pub fn target_creates_consumer(&self) -> bool {
        self.grant == Grant::Permission && self.delivery == Delivery::Push
    }

    /// Whether the target can no longer log in after the withdrawal.
    pub fn ends_login(&self) -> bool {
        let is_login = matches!(
            self.grant,
            Grant::Password | Grant::UserJwt | Grant::AccountJwt
        );
        is_login && self.withdrawal != Withdrawal::CreatorRotated
    }

    /// Whether the messages that the target misses wait for it. An MQTT session outlasts a login and a
    /// permission, but it queues nothing that its account does not receive.
    pub fn keeps_messages(&self) -> bool {
        let keeps_session = matches!(
            self.grant,
            Grant::Permission | Grant::Password | Grant::UserJwt
        );
        match self.delivery {
            Delivery::MqttStored => keeps_session,
            // A live session ends with its connection, which only a lost permission leaves open.
            Delivery::MqttLive => self.has_acks && self.grant == Grant::Permission,
            other => other.reads_stream(),
        }
    }

    /// The withdrawal that applies to a user, or to its account, in a phase.
    pub fn withdrawal_of(&self, user: User, phase: Phase) -> Option<Withdrawal> {
        let affected = match self.withdrawal {
            Withdrawal::CreatorRotated => User::Creator,
            _ => User::Receiver(Role::Target),
        };
        (phase == Phase::Withdrawn && user == affected).then_some(self.withdrawal)
    }

    /// The broker that the receivers connect to. A bystander's broker must not stop.
    pub fn receiving_broker(&self, leader: usize) -> usize {
        match self.fault {
            Fault::Unwritable => FAULTY,
            _ => (leader + self.distance) % self.fault.steady_brokers(),
        }
    }

    pub fn users_of(&self, account: &str) -> Vec<User> {
        let mut users = vec![User::Owner];
        users.extend(Role::ALL.map(User::Receiver));
        if self.withdrawal == Withdrawal::CreatorRotated {
            users.push(User::Creator);
        }
        users.retain(|user| self.account(*user) == account);
        users
    }

    pub fn name(&self, user: User) -> String {
        let kind = match user {
            User::Owner => "owner",
            User::Creator => "creator",
            User::Receiver(role) => role.name(),
        };
        format!("{kind}{}", self.number)
    }

    /// The name of a user's account.
    pub fn account(&self, user: User) -> String {
        match user {
            User::Receiver(_) if self.is_imported() => self.name(user),
            User::Creator if self.delivery.is_copy() => self.name(User::Receiver(Role::Target)),
            _ => self.name(User::Owner),
        }
    }

    /// The subject of a push consumer. A mirror or source adds tokens to it.
    pub fn deliver_subject(&self, role: Role) -> String {
        match self.grant {
            Grant::Permission => format!("_INBOX.{}", role.name()),
            _ => format!("deliver.{}", role.name()),
        }
    }
}
