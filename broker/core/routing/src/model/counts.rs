//! Counts the subscriptions of one subject and queue, and computes the weight that each link is sent.
//!
//! Nothing is kept per link. A link's announced interest follows from these counts and the [`policy`], so it cannot
//! drift from them, and thousands of leafnodes cost no more memory here than one.

use super::link::{Dialect, Link, Site};
use crate::{
    policy::{self, LinkKind, Source},
    reserved,
};

/// The holder of an interest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    Local,
    /// A mapping or service import, which applies where a message enters the cluster.
    Ingress,
    Route,
    /// A leafnode of another server of the cluster.
    RoutedSpoke,
    Spoke,
    Hub,
    Gateway,
}

impl Holder {
    const ALL: [Holder; 7] = [
        Holder::Local,
        Holder::Ingress,
        Holder::Route,
        Holder::RoutedSpoke,
        Holder::Spoke,
        Holder::Hub,
        Holder::Gateway,
    ];

    pub fn behind(kind: LinkKind, has_site: bool) -> Holder {
        match kind {
            LinkKind::Route if has_site => Holder::RoutedSpoke,
            LinkKind::Route => Holder::Route,
            LinkKind::Spoke => Holder::Spoke,
            LinkKind::Hub => Holder::Hub,
            LinkKind::Gateway => Holder::Gateway,
        }
    }

    pub fn is_leafnode(self) -> bool {
        matches!(self, Holder::RoutedSpoke | Holder::Spoke | Holder::Hub)
    }

    /// Whether its interest is announced to the site that it came from. Only loop markers are, if that site is both
    /// this server's hub and its spoke.
    fn returns_to_its_site(self, link: &Link, subject: &[u8]) -> bool {
        self != Holder::Hub
            && matches!(
                link.dialect,
                Dialect::Leaf {
                    returns_markers: true,
                    ..
                }
            )
            && subject.starts_with(reserved::LOOP_MARKER)
    }

    /// The label under which its interest in `subject` is announced on a link, if it is.
    pub fn label<'a>(
        self,
        site: Option<&'a Site>,
        link: &Link,
        subject: &[u8],
    ) -> Option<Label<'a>> {
        let source = match self {
            Holder::Local => Source::Local,
            Holder::Ingress if !link.kind.is_ingress() => return None,
            Holder::Ingress if link.ingress_group().is_some() => return Some(Label::Ingress),
            Holder::Ingress => Source::Local,
            Holder::Route | Holder::RoutedSpoke => Source::Link(LinkKind::Route),
            Holder::Spoke => Source::Link(LinkKind::Spoke),
            Holder::Hub => Source::Link(LinkKind::Hub),
            Holder::Gateway => Source::Link(LinkKind::Gateway),
        };
        let is_announced = policy::rule(source, link.kind).announces;
        match &link.dialect {
            Dialect::Route { knows_sites, .. } => is_announced.then_some(match site {
                Some(site) if *knows_sites => Label::Site(site),
                _ => Label::Plain,
            }),
            Dialect::Leaf {
                site: own,
                is_isolated,
                ..
            } => {
                // A loop marker goes everywhere, so that it can come back.
                let is_marker = subject.starts_with(reserved::LOOP_MARKER);
                let is_echo = site == Some(own) && !self.returns_to_its_site(link, subject);
                let is_hidden = is_echo || *is_isolated && self.is_leafnode();
                (!is_hidden && (is_announced || is_marker)).then_some(Label::Plain)
            }
            Dialect::Gateway { .. } => is_announced.then_some(Label::Plain),
        }
    }
}

/// Distinguishes interests that a link announces separately although their subject and queue are the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label<'a> {
    Plain,
    /// On a route: the interest of a leafnode at this site.
    Site(&'a Site),
    /// See `ingress_group` of [`Dialect::Leaf`].
    Ingress,
}

/// The subscriptions of one subject and queue. Members of a queue group count with their weight.
#[derive(Default)]
pub struct Counts {
    local: u64,
    /// Absent for most subjects.
    others: Option<Box<Others>>,
}

#[derive(Default)]
struct Others {
    totals: [u64; Holder::ALL.len()],
    /// The counts that belong to a site, sorted by site and holder. They are included in `totals`.
    sites: Vec<(Site, Holder, u64)>,
}

impl Others {
    fn find(&self, site: &Site, holder: Holder) -> Result<usize, usize> {
        self.sites
            .binary_search_by(|(known, by, _)| (known, *by).cmp(&(site, holder)))
    }
}

impl Counts {
    pub fn add(&mut self, holder: Holder, site: Option<&Site>, change: i64) {
        if holder == Holder::Local {
            self.local = self.local.saturating_add_signed(change);
            return;
        }
        let others = self.others.get_or_insert_default();
        let total = &mut others.totals[holder as usize];
        *total = total.saturating_add_signed(change);
        if let Some(site) = site {
            let at = others.find(site, holder).unwrap_or_else(|at| {
                others.sites.reserve_exact(usize::from(at == 0));
                others.sites.insert(at, (site.clone(), holder, 0));
                at
            });
            let count = &mut others.sites[at].2;
            *count = count.saturating_add_signed(change);
            if *count == 0 {
                others.sites.remove(at);
            }
        }
        if others.totals.iter().all(|total| *total == 0) {
            self.others = None;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.local == 0 && self.others.is_none()
    }

    fn total(&self, holder: Holder) -> u64 {
        match (holder, &self.others) {
            (Holder::Local, _) => self.local,
            (_, Some(others)) => others.totals[holder as usize],
            (_, None) => 0,
        }
    }

    fn at(&self, site: &Site, holder: Holder) -> u64 {
        let others = self.others.as_deref();
        let found = others.and_then(|others| Some(others.sites[others.find(site, holder).ok()?].2));
        found.unwrap_or(0)
    }

    /// Whether other subscribers hold the same plain interest, so that the latest change affects no announcement to a
    /// leafnode.
    pub fn is_redundant(&self, holder: Holder, change: i64) -> bool {
        if !holder.is_leafnode() {
            return self.total(holder) > change.max(0).unsigned_abs();
        }
        let sites = self.others.iter().flat_map(|others| &others.sites);
        sites.filter(|(_, by, _)| *by == holder).nth(2).is_some()
    }

    /// The weight announced on a link under one label.
    pub fn weight(&self, link: &Link, label: Label<'_>, subject: &[u8]) -> u64 {
        match label {
            Label::Site(site) => self.at(site, Holder::Spoke),
            Label::Ingress => self.total(Holder::Ingress),
            Label::Plain if self.others.is_none() => self.local,
            Label::Plain => Holder::ALL
                .into_iter()
                .filter(|holder| holder.label(None, link, subject) == Some(Label::Plain))
                .map(|holder| {
                    self.total(holder)
                        .saturating_sub(self.apart(holder, link, subject))
                })
                .sum(),
        }
    }

    /// The part of a holder's total that is not announced on a link as [`Label::Plain`] because of its site.
    fn apart(&self, holder: Holder, link: &Link, subject: &[u8]) -> u64 {
        match &link.dialect {
            Dialect::Leaf { .. } if holder.returns_to_its_site(link, subject) => 0,
            Dialect::Leaf { site, .. } => self.at(site, holder),
            Dialect::Route { knows_sites, .. } if *knows_sites && holder == Holder::Spoke => {
                self.total(holder)
            }
            Dialect::Route { .. } | Dialect::Gateway { .. } => 0,
        }
    }

    /// Calls `emit` with every label and weight that is announced on a link.
    pub fn for_link(&self, link: &Link, subject: &[u8], mut emit: impl FnMut(Label<'_>, u64)) {
        let mut emit = |label: Label<'_>| match self.weight(link, label, subject) {
            0 => {}
            weight => emit(label, weight),
        };
        emit(Label::Plain);
        if link.ingress_group().is_some() {
            emit(Label::Ingress);
        }
        if let (Dialect::Route { .. }, Some(others)) = (&link.dialect, &self.others) {
            for (site, holder, _) in &others.sites {
                if let Some(label @ Label::Site(_)) = holder.label(Some(site), link, subject) {
                    emit(label);
                }
            }
        }
    }
}
