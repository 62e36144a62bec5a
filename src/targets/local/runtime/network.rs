//! The network of one cluster: a hub namespace in which pods, Services and the resolver meet.

use super::{
    Isolation, Names, ServiceRule, link,
    namespace::{Namespaces, set_sysctls},
    policies, resolver, services,
};
use crate::{
    manifest::compose::HOST_GATEWAY,
    targets::{
        TargetError,
        links::{self, Ways},
    },
};
use std::{
    collections::BTreeSet,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, Mutex, PoisonError, RwLock,
        atomic::{AtomicU32, Ordering},
    },
};
use tokio::{
    net::{TcpSocket, TcpStream},
    task::JoinSet,
};

/// The network of one cluster: a namespace of its own in which pods, Services and the resolver
/// meet.
#[derive(Debug)]
pub struct Network {
    name: String,
    hub: Namespaces,
    netlink: rtnetlink::Handle,
    links: AtomicU32,
    addresses: Mutex<Addresses>,
    graves: Mutex<Vec<Namespaces>>,
    names: Arc<RwLock<Arc<Names>>>,
    // Aborts its tasks when dropped.
    _resolver: JoinSet<()>,
}

/// How many removed pods are kept; each holds three descriptors.
const GRAVES: usize = 32;

#[derive(Debug, Default)]
struct Addresses {
    taken: BTreeSet<Ipv4Addr>,
    last: u16,
    /// Those of the host of Compose containers, besides its gateway.
    of_host: BTreeSet<Ipv4Addr>,
}

impl Network {
    /// Addresses of pods.
    const PODS: (Ipv4Addr, u8) = (Ipv4Addr::new(10, 244, 0, 0), 16);
    /// The node's own address: probes come from it, and a pod's connections to itself through a
    /// Service.
    pub const NODE: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 1);
    /// Where the resolver answers, on port 53 by UDP and TCP.
    pub const RESOLVER: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 10);
    /// The resolver's own address among the pods, which policies judge.
    pub const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(10, 244, 255, 254);

    /// A new network without pods; `name` is for messages.
    ///
    /// # Errors
    /// [`TargetError::Broken`] when the kernel refuses.
    pub async fn new(name: &str) -> Result<Arc<Self>, TargetError> {
        let broken = |doing: &str| {
            let doing = format!("{doing} of the network {name}");
            move |error: io::Error| TargetError::broken(doing, error)
        };
        let (hub, netlink) = Namespaces::create(None, || {
            set_sysctls(&[
                ("net/ipv4/ip_forward", "1"),
                ("net/ipv4/conf/all/rp_filter", "0"),
                ("net/ipv4/conf/default/rp_filter", "0"),
                ("net/ipv4/conf/all/send_redirects", "0"),
                ("net/ipv4/conf/default/send_redirects", "0"),
                ("net/ipv4/icmp_ratelimit", "0"),
                ("net/ipv6/conf/default/disable_ipv6", "1"),
            ])?;
            link::connect()
        })
        .await
        .map_err(broken("making the namespace"))?;
        let (range, prefix) = services::CLUSTER_IPS;
        // The hub plays the host of Compose containers too. It has no route out, and refuses each
        // port that is not published.
        link::loopback(
            &netlink,
            &[Self::NODE, Self::NAME_SERVER, HOST_GATEWAY],
            Some((range, prefix, Self::NODE)),
        )
        .await
        .map_err(broken("setting up the addresses"))?;
        let (pods, prefix) = Self::PODS;
        link::nowhere(&netlink, pods, prefix)
            .await
            .map_err(broken("making the link that leads nowhere"))?;
        // Asked once for a second: as long as a connection attempt waits before it repeats itself.
        hub.inside(|| set_sysctls(&[("net/ipv4/neigh/nowhere/mcast_solicit", "1")]))
            .await
            .map_err(broken("setting it up"))?;
        let names = Arc::new(RwLock::new(Arc::new(Names::default())));
        let resolver = resolver::start(&hub, SocketAddr::from((Self::NAME_SERVER, 53)), &names)
            .await
            .map_err(broken("starting the resolver"))?;
        let network = Self {
            name: name.to_owned(),
            hub,
            netlink,
            links: AtomicU32::new(link::FIRST),
            addresses: Mutex::default(),
            graves: Mutex::default(),
            names,
            _resolver: resolver,
        };
        network.set_services(&[]).await?;
        Ok(Arc::new(network))
    }

    /// Replaces all Services at once.
    ///
    /// # Errors
    /// [`TargetError::Broken`] when `nft` refuses.
    pub async fn set_services(&self, rules: &[ServiceRule]) -> Result<(), TargetError> {
        let mut hosts = vec![HOST_GATEWAY];
        hosts.extend(
            self.addresses.lock().unwrap_or_else(PoisonError::into_inner).of_host.iter().copied(),
        );
        self.load("setting the Services", services::rules(rules, &hosts, Self::NODE)).await
    }

    /// Makes an address the hub's own, like the gateway: what is sent to it reaches a published
    /// port or is refused.
    ///
    /// # Errors
    /// [`TargetError::Broken`] when the kernel refuses.
    pub(in crate::targets::local) async fn add_host_address(
        &self,
        address: Ipv4Addr,
    ) -> Result<(), TargetError> {
        let is_new = !Self::is_own(address)
            && self
                .addresses
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .of_host
                .insert(address);
        if !is_new {
            return Ok(());
        }
        let added = link::add_own(&self.netlink, address).await;
        added.map_err(|error| {
            TargetError::broken(
                format!("giving {address} to the host of the network {}", self.name),
                error,
            )
        })
    }

    /// Replaces what is cut between pods: a table of its own, so that Services change nothing of
    /// it, nor it of them.
    ///
    /// # Errors
    /// [`TargetError::Broken`] when `nft` refuses.
    pub(in crate::targets::local) async fn set_cuts(&self, ways: &Ways) -> Result<(), TargetError> {
        self.load("cutting links", links::rules("cuts", ways)).await
    }

    /// Replaces what policies forbid; connections are judged by it from now on.
    ///
    /// # Errors
    /// [`TargetError::Broken`] when `nft` refuses.
    pub async fn set_policies(&self, isolations: &[Isolation]) -> Result<(), TargetError> {
        self.load("setting the policies", policies::rules("policies", isolations, Self::NODE)).await
    }

    async fn load(&self, doing: &str, rules: String) -> Result<(), TargetError> {
        let loaded = self.hub.inside(move || services::load(&rules)).await;
        loaded.map_err(|error| {
            TargetError::broken(format!("{doing} of the network {}", self.name), error)
        })
    }

    /// Whether policies can be enforced here: loads every kind of rule that they need, and takes it
    /// away at once.
    ///
    /// # Errors
    /// What is lacking.
    pub async fn try_policies(&self) -> io::Result<()> {
        let text =
            policies::rules("tried", &policies::example(), Self::NODE) + &links::no_rules("tried");
        self.hub.inside(move || services::load(&text)).await
    }

    /// Replaces all names at once.
    pub fn set_names(&self, names: Names) {
        *self.names.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(names);
    }

    /// Whether the name of a Service leads to this address.
    pub(in crate::targets::local) fn has_service_name(&self, address: Ipv4Addr) -> bool {
        let names = self.names.read().unwrap_or_else(PoisonError::into_inner);
        names.addresses.iter().any(|(name, addresses)| {
            name.ends_with(".svc.cluster.local") && addresses.contains(&address)
        })
    }

    /// Connects from the node, as a probe does.
    ///
    /// # Errors
    /// As `connect`.
    pub async fn dial(&self, to: SocketAddr) -> io::Result<TcpStream> {
        dial(&self.hub, to).await
    }

    pub(super) fn netlink(&self) -> &rtnetlink::Handle {
        &self.netlink
    }

    /// A number for a new pair, never used again.
    pub(super) fn next_link(&self) -> u32 {
        self.links.fetch_add(1, Ordering::Relaxed)
    }

    /// Takes the wanted address, or the next free one: addresses come back only after all others
    /// had their turn.
    pub(super) fn take(&self, wanted: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        let mut addresses = self.addresses.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(wanted) = wanted {
            return (!Self::is_own(wanted) && addresses.taken.insert(wanted)).then_some(wanted);
        }
        for _ in 0..u16::MAX {
            addresses.last = addresses.last.wrapping_add(1);
            let [high, low] = addresses.last.to_be_bytes();
            let address = Ipv4Addr::new(10, 244, high, low);
            if !matches!(low, 0 | 255) && !Self::is_own(address) && addresses.taken.insert(address)
            {
                return Some(address);
            }
        }
        None
    }

    fn is_own(address: Ipv4Addr) -> bool {
        [Self::NODE, Self::NAME_SERVER, HOST_GATEWAY].contains(&address)
    }

    /// Keeps what is left of a removed pod until there is more of it, or the network goes: for
    /// every pair that is taken away, alone or together with others, the kernel makes everybody
    /// wait for tens of milliseconds who wants to change a link.
    pub(super) fn bury(&self, pod: Namespaces) {
        let mut graves = self.graves.lock().unwrap_or_else(PoisonError::into_inner);
        graves.push(pod);
        if graves.len() >= GRAVES {
            graves.clear();
        }
    }

    pub(super) fn give_back(&self, address: Ipv4Addr) {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner).taken.remove(&address);
    }
}

/// Connects from within namespaces: a socket stays where it was made.
pub(super) async fn dial(from: &Namespaces, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = from
        .inside(move || if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() })
        .await?;
    socket.connect(to).await
}
