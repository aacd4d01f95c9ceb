//! The chain of service imports that a message has crossed, as a request or as a response. A message crosses each at
//! most once: otherwise an account that imports everything from another would send that account's own responses back to
//! it.

/// Limit on the length of a chain.
const SERVICES_MAX: usize = 16;

/// An exported service.
#[derive(Debug, PartialEq, Eq)]
pub struct Service {
    /// The exporting account.
    pub account: String,
    /// As that account names it.
    pub subject: String,
}

/// The services that a message has crossed, the last one first.
#[derive(Clone, Copy)]
pub struct ImportChain<'a> {
    pub last: &'a Service,
    pub crossing: Crossing,
    pub before: Option<&'a ImportChain<'a>>,
}

/// The role in which a message crossed a service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Crossing {
    Request,
    /// A request that is really a consumer's message or a snapshot's chunk, sent to the service's subject.
    FromConsumer,
    Response,
}

/// Whether a message has crossed any service in this role.
pub fn includes(chain: Option<&ImportChain<'_>>, crossing: Crossing) -> bool {
    std::iter::successors(chain, |chain| chain.before).any(|chain| chain.crossing == crossing)
}

/// Whether a message with this chain may cross a service.
pub fn may_cross(chain: Option<&ImportChain<'_>>, service: &Service) -> bool {
    let taken = || std::iter::successors(chain, |chain| chain.before);
    taken().count() < SERVICES_MAX && taken().all(|chain| chain.last != service)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_is_bounded_and_has_no_service_twice() {
        let service = |number: usize| Service {
            account: "A".to_owned(),
            subject: format!("s.{number}"),
        };
        fn follow(chain: Option<&ImportChain<'_>>, services: &[Service], next: &Service) -> bool {
            match services {
                [] => may_cross(chain, next),
                [last, rest @ ..] => follow(
                    Some(&ImportChain {
                        last,
                        crossing: Crossing::Request,
                        before: chain,
                    }),
                    rest,
                    next,
                ),
            }
        }
        let services: Vec<Service> = (0..SERVICES_MAX).map(service).collect();
        assert!(follow(None, &[], &service(0)));
        assert!(follow(None, &services[1..], &service(0)));
        assert!(!follow(None, &services[1..], &service(1)));
        assert!(!follow(None, &services[1..], &service(SERVICES_MAX - 1)));
        assert!(!follow(None, &services, &service(SERVICES_MAX)));
    }
}
