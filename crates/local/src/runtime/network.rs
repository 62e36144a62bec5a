//! The network of one local cluster.
//!
//! Its centre is the hub, a network namespace to which every pod is connected. The hub routes
//! between the pods, runs the DNS resolver, and holds the nftables rules for Services, network
//! policies and cut links. A cut link is a simulated fault that drops packets between two pods.
//!
//! The hub also plays the host of Compose containers, which they reach at [`HOST_GATEWAY`]. It has
//! no route to the outside, and refuses every port that is not published.

use super::{
    Isolation, Names, ServiceRule,
    link::{self, LoopbackRoute},
    namespace::{Namespaces, set_sysctls},
    policies, resolver, services,
};
use redis_conformance_manifest::{compose::HOST_GATEWAY, network_policy::DNS_PORT};
use redis_conformance_target::{TargetError, links, links::LossByAddressPair};
use std::{
    collections::BTreeSet,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock,
        atomic::{AtomicU32, Ordering},
    },
};
use tokio::{
    net::{TcpSocket, TcpStream},
    task::JoinSet,
};

/// How many removed pods are collected before their namespaces are closed. Each holds three
/// descriptors.
const MAX_REMOVED_PODS: usize = 32;

/// The network of one cluster: a network namespace that connects pods, Services and the resolver.
#[derive(Debug)]
pub struct Network {
    name: String,
    hub: Namespaces,
    /// Configures the hub.
    netlink: rtnetlink::Handle,
    next_link_index: AtomicU32,
    addresses: Mutex<AddressPool>,
    /// The namespaces of removed pods, until they are closed in one batch.
    removed_pods: Mutex<Vec<Namespaces>>,
    /// The DNS records, shared with the resolver.
    names: Arc<RwLock<Arc<Names>>>,
    /// Aborts the resolver's tasks when dropped.
    _resolver: JoinSet<()>,
}

#[derive(Debug, Default)]
struct AddressPool {
    /// The addresses that pods have now.
    taken: BTreeSet<Ipv4Addr>,
    /// The last two bytes of the address that was allocated last.
    last_suffix: u16,
    /// The further addresses at which Compose containers reach their host, besides
    /// [`HOST_GATEWAY`].
    host_addresses: BTreeSet<Ipv4Addr>,
}

impl Network {
    /// The range of pod addresses, and its prefix length.
    const POD_RANGE: (Ipv4Addr, u8) = (Ipv4Addr::new(10, 244, 0, 0), 16);
    /// The node's own address. It is the source of probes, and of a pod's connections to itself
    /// through a Service.
    pub const NODE: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 1);
    /// The ClusterIP at which the resolver answers, on port 53 by UDP and TCP. Like that of a
    /// Service, it is translated to a real address, [`Self::NAME_SERVER`].
    pub const RESOLVER: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 10);
    /// The resolver's own address in the pod range. Network policies apply to this address.
    pub const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(10, 244, 255, 254);
    /// The addresses that the hub always has, and that no pod can get.
    const HUB_ADDRESSES: [Ipv4Addr; 3] = [Self::NODE, Self::NAME_SERVER, HOST_GATEWAY];

    /// Creates a network without pods. `name` appears in error messages.
    ///
    /// # Errors
    /// [`TargetError::Broken`] if the kernel refuses.
    pub async fn new(name: &str) -> Result<Arc<Self>, TargetError> {
        let (hub, netlink) = Namespaces::create(None, prepare_hub)
            .await
            .map_err(|error| network_error("making the namespace", name, error))?;

        // No interface has a ClusterIP, because nftables rules translate them. The hub still needs
        // a route to them, or it could not send its own packets there.
        let (range, prefix) = services::CLUSTER_IPS;
        let cluster_ips = LoopbackRoute { range, prefix, source: Self::NODE };
        link::set_up_loopback(&netlink, &Self::HUB_ADDRESSES, cluster_ips)
            .await
            .map_err(|error| network_error("setting up the addresses", name, error))?;

        let (pod_range, pod_prefix) = Self::POD_RANGE;
        link::route_to_dead_end(&netlink, pod_range, pod_prefix)
            .await
            .map_err(|error| network_error("making the link that leads nowhere", name, error))?;
        // A connection to an unused pod address fails when its ARP requests on that dead-end link,
        // `nowhere`, time out. Send only one. It times out after a second, which is as long as a
        // connection attempt waits before it retries.
        hub.inside(|| set_sysctls(&[("net/ipv4/neigh/nowhere/mcast_solicit", "1")]))
            .await
            .map_err(|error| network_error("setting it up", name, error))?;

        let names = Arc::new(RwLock::new(Arc::new(Names::default())));
        let resolver_address = SocketAddr::from((Self::NAME_SERVER, DNS_PORT));
        let resolver = resolver::start(&hub, resolver_address, &names)
            .await
            .map_err(|error| network_error("starting the resolver", name, error))?;

        let network = Self {
            name: name.to_owned(),
            hub,
            netlink,
            next_link_index: AtomicU32::new(link::FIRST_POD_INDEX),
            addresses: Mutex::default(),
            removed_pods: Mutex::default(),
            names,
            _resolver: resolver,
        };

        // Even without Services, this loads the rule that leads to the resolver.
        network.set_services(&[]).await?;
        Ok(Arc::new(network))
    }

    /// Replaces all Services at once.
    ///
    /// # Errors
    /// [`TargetError::Broken`] if `nft` rejects the rules.
    pub async fn set_services(&self, rules: &[ServiceRule]) -> Result<(), TargetError> {
        let mut hosts = vec![HOST_GATEWAY];
        hosts.extend(self.lock_addresses().host_addresses.iter().copied());
        self.load_rules(
            "setting the Services",
            services::services_script(rules, &hosts, Self::NODE),
        )
        .await
    }

    /// Adds an address at which Compose containers reach their host. As with [`HOST_GATEWAY`], a
    /// connection to it reaches a published port or is refused.
    ///
    /// # Errors
    /// [`TargetError::Broken`] if the kernel refuses.
    pub(crate) async fn add_host_address(&self, address: Ipv4Addr) -> Result<(), TargetError> {
        if Self::HUB_ADDRESSES.contains(&address) {
            return Ok(());
        }
        let is_new = self.lock_addresses().host_addresses.insert(address);
        if !is_new {
            return Ok(());
        }

        link::add_loopback_address(&self.netlink, address).await.map_err(|error| {
            let action = format!("giving {address} to the host of the network {}", self.name);
            TargetError::broken(action, error)
        })
    }

    /// Replaces the set of cut links between pods. Cuts have their own nftables table, so they
    /// change independently of Services.
    ///
    /// # Errors
    /// [`TargetError::Broken`] if `nft` rejects the rules.
    pub(crate) async fn set_cuts(&self, losses: &LossByAddressPair) -> Result<(), TargetError> {
        self.load_rules("cutting links", links::drop_packets_script("cuts", losses)).await
    }

    /// Replaces the rules of all network policies. They apply to connections from now on.
    ///
    /// # Errors
    /// [`TargetError::Broken`] if `nft` rejects the rules.
    pub async fn set_policies(&self, isolations: &[Isolation]) -> Result<(), TargetError> {
        let rules = policies::rules("policies", isolations, Self::NODE);
        self.load_rules("setting the policies", rules).await
    }

    /// Loads nftables rules into the hub. `action` describes the change in an error message.
    async fn load_rules(&self, action: &str, rules: String) -> Result<(), TargetError> {
        let loaded = self.hub.inside(move || services::load_with_nft(&rules)).await;
        loaded.map_err(|error| network_error(action, &self.name, error))
    }

    /// Checks that network policies can be enforced here. Loads every kind of rule that they need,
    /// and removes the rules again at once.
    ///
    /// # Errors
    /// If `nft` or a feature of the kernel is missing.
    pub async fn try_policies(&self) -> io::Result<()> {
        let mut rules = policies::rules("tried", &policies::example(), Self::NODE);
        rules.push_str(&links::delete_table_script("tried"));
        self.hub.inside(move || services::load_with_nft(&rules)).await
    }

    /// Replaces all DNS records at once.
    pub fn set_names(&self, names: Names) {
        *self.names.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(names);
    }

    /// Whether the DNS name of any Service resolves to `address`.
    pub(crate) fn has_service_name(&self, address: Ipv4Addr) -> bool {
        let names = self.names.read().unwrap_or_else(PoisonError::into_inner);
        names.addresses.iter().any(|(name, addresses)| {
            name.ends_with(".svc.cluster.local") && addresses.contains(&address)
        })
    }

    /// Connects from the node, as a probe does.
    ///
    /// # Errors
    /// The same as for [`TcpStream::open_netlink`].
    pub async fn dial(&self, destination: SocketAddr) -> io::Result<TcpStream> {
        dial(&self.hub, destination).await
    }

    pub(super) fn netlink(&self) -> &rtnetlink::Handle {
        &self.netlink
    }

    /// Returns the interface index for a new veth pair. An index is never reused.
    pub(super) fn allocate_link_index(&self) -> u32 {
        self.next_link_index.fetch_add(1, Ordering::Relaxed)
    }

    /// Allocates the `wanted` pod address, or else the next free one. Returns `None` if the wanted
    /// address is in use, or none is free.
    ///
    /// Addresses are allocated round-robin, so a released one is reused only after all the others.
    pub(super) fn allocate_address(&self, wanted: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        let mut pool = self.lock_addresses();
        match wanted {
            Some(address) => pool.try_take(address).then_some(address),
            None => pool.take_next_free(),
        }
    }

    /// Makes a pod's address available again.
    pub(super) fn release_address(&self, address: Ipv4Addr) {
        self.lock_addresses().taken.remove(&address);
    }

    /// Keeps a removed pod's namespaces open until there is a batch of them, or the network is
    /// dropped.
    ///
    /// Each time the kernel deletes veth pairs, whether one or many, it blocks all changes to links
    /// for tens of milliseconds.
    pub(super) fn close_later(&self, pod: Namespaces) {
        let mut removed_pods = self.removed_pods.lock().unwrap_or_else(PoisonError::into_inner);
        removed_pods.push(pod);
        if removed_pods.len() >= MAX_REMOVED_PODS {
            // Dropping the namespaces closes them, and the kernel then deletes their veth pairs.
            removed_pods.clear();
        }
    }

    fn lock_addresses(&self) -> MutexGuard<'_, AddressPool> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AddressPool {
    /// Marks `address` as taken. Returns `false` if the hub or a pod has it already.
    fn try_take(&mut self, address: Ipv4Addr) -> bool {
        !Network::HUB_ADDRESSES.contains(&address) && self.taken.insert(address)
    }

    fn take_next_free(&mut self) -> Option<Ipv4Addr> {
        for _ in 0..u16::MAX {
            self.last_suffix = self.last_suffix.wrapping_add(1);
            let [high, low] = self.last_suffix.to_be_bytes();
            let address = Ipv4Addr::new(10, 244, high, low);

            let looks_like_network_or_broadcast = matches!(low, 0 | 255);
            if !looks_like_network_or_broadcast && self.try_take(address) {
                return Some(address);
            }
        }
        None
    }
}

/// Turns this thread's new network namespace into a router, and opens a netlink socket in it.
fn prepare_hub() -> io::Result<rtnetlink::Handle> {
    set_sysctls(&[
        ("net/ipv4/ip_forward", "1"),
        ("net/ipv4/conf/all/rp_filter", "0"),
        ("net/ipv4/conf/default/rp_filter", "0"),
        ("net/ipv4/conf/all/send_redirects", "0"),
        ("net/ipv4/conf/default/send_redirects", "0"),
        ("net/ipv4/icmp_ratelimit", "0"),
        ("net/ipv6/conf/default/disable_ipv6", "1"),
    ])?;
    link::open_netlink()
}

fn network_error(action: &str, network_name: &str, error: io::Error) -> TargetError {
    TargetError::broken(format!("{action} of the network {network_name}"), error)
}

/// Connects from inside the namespaces `from`. Only the socket needs to be created there, because a
/// socket stays in its network namespace.
pub(super) async fn dial(from: &Namespaces, destination: SocketAddr) -> io::Result<TcpStream> {
    let create_socket =
        move || if destination.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let socket = from.inside(create_socket).await?;
    socket.connect(destination).await
}
