//! A pod's sandbox: its network, UTS and IPC namespaces and its address, shared by its containers.
//!
//! A veth pair connects the sandbox to the hub, the network namespace that routes between all pods.

use super::{
    ContainerSpec, Network, Running, link,
    namespace::{Namespaces, set_sysctls},
    network, running,
    start_error::StartError,
};
use redis_conformance_target::TargetError;
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::net::TcpStream;

/// A pod's network, UTS and IPC namespaces, and its address.
#[derive(Debug)]
pub struct Sandbox {
    network: Arc<Network>,
    namespaces: Namespaces,
    address: Ipv4Addr,
    /// The interface index of the hub's end of the pod's veth pair.
    link_index: u32,
    removed: AtomicBool,
}

impl Sandbox {
    /// Creates a sandbox. Without an `address`, it gets the next free one of 10.244.0.0/16.
    ///
    /// # Errors
    /// [`TargetError::Broken`] if the address is taken or the kernel refuses.
    pub async fn create(
        network: &Arc<Network>,
        hostname: &str,
        address: Option<Ipv4Addr>,
    ) -> Result<Arc<Self>, TargetError> {
        let action = format!("making the sandbox {hostname}");
        let Some(allocated) = network.allocate_address(address) else {
            let reason = match address {
                Some(address) => format!("{address} is taken"),
                None => "no address is free".to_owned(),
            };
            return Err(TargetError::broken(action, io::Error::other(reason)));
        };

        let is_fixed_address = address.is_some();
        match Self::create_at(network, hostname, allocated, is_fixed_address).await {
            Ok(sandbox) => Ok(Arc::new(sandbox)),
            Err(error) => {
                network.release_address(allocated);
                Err(TargetError::broken(action, error))
            }
        }
    }

    /// Creates the namespaces and connects them to the network at an allocated `address`.
    async fn create_at(
        network: &Arc<Network>,
        hostname: &str,
        address: Ipv4Addr,
        is_fixed_address: bool,
    ) -> io::Result<Self> {
        let (namespaces, netlink) =
            Namespaces::create(Some(hostname.to_owned()), prepare_pod_network).await?;

        if is_fixed_address {
            link::reserve_address(network.netlink(), address).await?;
        }
        let link_index = network.allocate_link_index();
        link::connect_pod(
            network.netlink(),
            &netlink,
            &namespaces,
            link_index,
            address,
            Network::NODE,
        )
        .await?;

        Ok(Self {
            network: Arc::clone(network),
            namespaces,
            address,
            link_index,
            removed: AtomicBool::new(false),
        })
    }

    /// Returns the pod's address.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Connects from within the pod.
    ///
    /// # Errors
    /// The same as for [`TcpStream::open_netlink`].
    pub async fn dial(&self, destination: SocketAddr) -> io::Result<TcpStream> {
        network::dial(&self.namespaces, destination).await
    }

    /// Starts a container, and returns once its process runs the command.
    ///
    /// # Errors
    /// [`StartError`] if the manifest's container cannot be run, or the runtime itself fails.
    pub async fn start(&self, spec: ContainerSpec) -> Result<Running, StartError> {
        running::start(&self.namespaces, spec).await
    }

    /// Disconnects the pod, as when its node loses power. Packets that its processes send while
    /// they end are lost.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub async fn unplug(&self) -> io::Result<()> {
        link::unplug(self.network.netlink(), self.link_index).await
    }

    /// Adds or removes the route to the pod. Without it, the address behaves like an unused one.
    pub(crate) async fn set_reachable(&self, is_reachable: bool) -> io::Result<()> {
        let hub = self.network.netlink();
        if is_reachable {
            link::add_pod_route(hub, self.link_index, self.address, Network::NODE).await
        } else {
            link::remove_pod_route(hub, self.link_index, self.address).await
        }
    }

    /// Takes the sandbox off the network. The caller must end its containers first.
    ///
    /// The address is free again at once. The veth pair and the namespaces are removed later.
    ///
    /// # Errors
    /// [`TargetError::Broken`] if the kernel refuses.
    pub async fn remove(&self) -> Result<(), TargetError> {
        if self.removed.swap(true, Ordering::AcqRel) {
            return Ok(());
        }

        let result =
            link::remove_pod_route(self.network.netlink(), self.link_index, self.address).await;
        self.network.release_address(self.address);
        self.network.close_later(self.namespaces.clone());
        result.map_err(|error| {
            TargetError::broken(format!("removing the sandbox {}", self.address), error)
        })
    }
}

/// Configures this thread's new network namespace for a pod, and opens a netlink socket in it.
fn prepare_pod_network() -> io::Result<rtnetlink::Handle> {
    set_sysctls(&[
        // As with container engines, any user may listen on port 80.
        ("net/ipv4/ip_unprivileged_port_start", "0"),
        ("net/ipv6/conf/default/disable_ipv6", "1"),
    ])?;
    link::open_netlink()
}
