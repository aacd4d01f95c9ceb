//! A common interface to the topology kinds.

use api::{
    Account, AccountRef, Consumer, KVBucket, Kind, ObjectStore, Policy, Resource, ResourceId,
    Stream, User,
};
use kube::ResourceExt;
use kube::core::NamespaceResourceScope;
use reconcile::account_id;
use serde::Serialize;

use crate::drive::Driven;

/// The resource or connection that an object belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Parent {
    /// An Account, or the Stream of a Consumer that names no account. An Account is its own parent.
    Resource(ResourceId),
    /// External servers, which no Cluster describes.
    Connection,
}

impl Parent {
    pub fn is(&self, resource: &ResourceId) -> bool {
        matches!(self, Parent::Resource(id) if id == resource)
    }
}

/// A kind whose objects are reconciled against brokers.
pub trait Topological: Driven + kube::Resource<Scope = NamespaceResourceScope> + Serialize {
    const KIND: Kind;

    fn into_resource(self) -> Resource;

    /// The object's parent. This does not clone the object, so it is cheap enough to call on all of them.
    fn parent(&self) -> Parent;

    fn resource_id(&self) -> ResourceId {
        ResourceId {
            kind: Self::KIND,
            namespace: self.namespace().unwrap_or_default(),
            name: self.name_any(),
        }
    }
}

fn of_account(object: &impl ResourceExt, account: Option<&AccountRef>) -> Parent {
    let namespace = object.namespace().unwrap_or_default();
    account.map_or(Parent::Connection, |it| {
        Parent::Resource(account_id(&namespace, it))
    })
}

fn of_consumer(consumer: &Consumer) -> Parent {
    let spec = &consumer.spec;
    match (&spec.account_ref, &spec.connection, &spec.stream_ref) {
        (None, None, Some(stream)) => Parent::Resource(ResourceId {
            kind: Kind::Stream,
            namespace: consumer.namespace().unwrap_or_default(),
            name: stream.name.clone(),
        }),
        (account, ..) => of_account(consumer, account.as_ref()),
    }
}

macro_rules! topological {
    ($($kind:ident: |$it:ident| $parent:expr;)+) => {
        $(impl Topological for $kind {
            const KIND: Kind = Kind::$kind;

            fn into_resource(self) -> Resource {
                Resource::$kind(Box::new(self))
            }

            fn parent(&self) -> Parent {
                let $it = self;
                $parent
            }
        })+
    };
}

topological! {
    Account: |it| Parent::Resource(it.resource_id());
    User: |it| of_account(it, Some(&it.spec.account_ref));
    Policy: |it| of_account(it, Some(&it.spec.account_ref));
    Stream: |it| of_account(it, it.spec.account_ref.as_ref());
    KVBucket: |it| of_account(it, it.spec.account_ref.as_ref());
    ObjectStore: |it| of_account(it, it.spec.account_ref.as_ref());
    Consumer: |it| of_consumer(it);
}
