//! The kinds of grant, withdrawal and delivery, and their combinations.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::BROKERS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// A user's permissions in the stream's account.
    Permission,
    /// An import between configured accounts.
    Import,
    /// An import between accounts with JWTs, of an export that needs an activation token.
    Activation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    ApiDenied,
    SubscriptionDenied,
    ImportRemoved,
    ExportRemoved,
    ActivationRevoked,
    AccountExpired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    Pull,
    Push,
    Mirror,
    Source,
}

/// Both receivers read the same stream in the same way, but only the target loses its grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Target,
    Bystander,
}

#[derive(Debug)]
pub struct Scenario {
    pub number: usize,
    pub grant: Grant,
    pub withdrawal: Withdrawal,
    pub delivery: Delivery,
    /// The receivers connect this many brokers after the stream's leader.
    pub distance: usize,
    /// The consumer either takes no acks or delivers only once, so a delivery that is used up is a lost message.
    pub has_acks: bool,
    /// The number of messages that each step publishes.
    pub batch: usize,
}

impl Grant {
    fn withdrawals(self) -> Vec<Withdrawal> {
        use Withdrawal::*;
        match self {
            Grant::Permission => vec![ApiDenied, SubscriptionDenied],
            Grant::Import => vec![ImportRemoved, ExportRemoved],
            Grant::Activation => vec![
                ImportRemoved,
                ExportRemoved,
                ActivationRevoked,
                AccountExpired,
            ],
        }
    }

    fn deliveries(self) -> Vec<Delivery> {
        use Delivery::*;
        match self {
            // Mirrors and sources depend on no user.
            Grant::Permission => vec![Pull, Push],
            Grant::Import | Grant::Activation => vec![Pull, Push, Mirror, Source],
        }
    }
}

impl Delivery {
    /// Whether the receiver is a stream rather than a client.
    pub fn is_copy(self) -> bool {
        matches!(self, Delivery::Mirror | Delivery::Source)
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
}

impl Scenario {
    /// Every combination. Clients receive once on the leader's broker, and once across a route.
    pub fn generate(grants: &[Grant], seed: u64) -> Vec<Scenario> {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut scenarios = Vec::new();
        for &grant in grants {
            for withdrawal in grant.withdrawals() {
                for delivery in grant.deliveries() {
                    let mut distances = vec![0];
                    if !delivery.is_copy() {
                        distances.push(rng.random_range(1..BROKERS));
                    }
                    for distance in distances {
                        scenarios.push(Scenario {
                            number: scenarios.len(),
                            grant,
                            withdrawal,
                            delivery,
                            distance,
                            has_acks: rng.random_bool(0.5),
                            batch: rng.random_range(1..=5),
                        });
                    }
                }
            }
        }
        scenarios
    }

    pub fn expires(&self) -> bool {
        self.withdrawal == Withdrawal::AccountExpired
    }

    /// The name of the stream's account, and of its unrestricted user.
    pub fn owner(&self) -> String {
        format!("owner{}", self.number)
    }

    /// The name of a receiver's user, and of its account if it has its own.
    pub fn receiver(&self, role: Role) -> String {
        format!("{}{}", role.name(), self.number)
    }

    pub fn pull_subject(role: Role) -> String {
        format!("$JS.API.CONSUMER.MSG.NEXT.ORDERS.{}", role.name())
    }

    /// The subject on which a receiver gets its messages. A mirror or source adds tokens to it.
    pub fn inbox(&self, role: Role) -> String {
        match (self.grant, self.delivery) {
            (Grant::Permission, _) | (_, Delivery::Pull) => format!("_INBOX.{}", role.name()),
            _ => format!("deliver.{}", role.name()),
        }
    }
}
