//! Configures network interfaces, addresses and routes through rtnetlink.
//!
//! Each pod has its own veth pair to the hub, the cluster's central network namespace, which routes
//! between the pods. There is no bridge, and static neighbour entries replace ARP: an ARP request
//! that is sent before the other end is up would be repeated only after a second.

use super::namespace::Namespaces;
use rtnetlink::{
    Handle, LinkMessageBuilder, LinkUnspec, LinkVeth, NeighbourMessageBuilder, RouteMessageBuilder,
    new_connection,
    packet_route::{
        link::{InfoData, InfoVeth},
        route::RouteScope,
    },
};
use std::{io, net::Ipv4Addr, os::fd::AsRawFd};

/// The gateway of every pod. No interface needs to have this address.
const POD_GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
/// The prefix length of a single address.
const HOST_PREFIX: u8 = 32;
/// The metric of a route that is used only if there is no other.
const FALLBACK_METRIC: u32 = 1000;

/// The interface index of the loopback device in every namespace.
const LOOPBACK: u32 = 1;
/// The interface index of the pod's end of a veth pair.
const ETH0: u32 = 2;
/// The interface index, in the hub, of the veth pair that leads nowhere.
const DEAD_END: u32 = 2;
/// The interface index of that pair's other end, also in the hub.
const DEAD_END_PEER: u32 = 3;
/// The first interface index in the hub that is free for a pod's veth pair.
pub(super) const FIRST_POD_INDEX: u32 = 4;

/// A range of addresses that is routed to the loopback device.
#[derive(Clone, Copy)]
pub(super) struct LoopbackRoute {
    pub(super) range: Ipv4Addr,
    pub(super) prefix: u8,
    /// The preferred source address of packets to the range.
    pub(super) source: Ipv4Addr,
}

/// The MAC addresses of both ends of a pod's veth pair.
struct VethMacs {
    hub_end: [u8; 6],
    pod_end: [u8; 6],
}

impl VethMacs {
    /// Derives the addresses from the interface index of the hub's end.
    fn for_index(index: u32) -> Self {
        // The second byte tells the two ends apart, and the last three come from the index.
        let [_, high, middle, low] = index.to_be_bytes();
        Self {
            hub_end: [0x0a, 0x58, 0, high, middle, low],
            pod_end: [0x0a, 0x59, 0, high, middle, low],
        }
    }
}

pub(super) fn io_error(error: rtnetlink::Error) -> io::Error {
    match error {
        rtnetlink::Error::NetlinkError(message) => message.to_io(),
        other => io::Error::other(other),
    }
}

/// Opens a netlink socket in this thread's network namespace. Its task ends with the last handle.
pub(super) fn open_netlink() -> io::Result<Handle> {
    let (connection, handle, _) = new_connection()?;
    tokio::spawn(connection);
    Ok(handle)
}

async fn bring_up(handle: &Handle, index: u32) -> io::Result<()> {
    let change = LinkUnspec::new_with_ifindex(index).up().build();
    handle.link().change(change).execute().await.map_err(io_error)
}

/// Brings the loopback device up, gives it `addresses` besides 127.0.0.1, and adds a route to it.
pub(super) async fn set_up_loopback(
    handle: &Handle,
    addresses: &[Ipv4Addr],
    loopback_route: LoopbackRoute,
) -> io::Result<()> {
    bring_up(handle, LOOPBACK).await?;
    for address in addresses {
        add_loopback_address(handle, *address).await?;
    }

    let route = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(loopback_route.range, loopback_route.prefix)
        .output_interface(LOOPBACK)
        .pref_source(loopback_route.source)
        .scope(RouteScope::Link)
        .build();
    handle.route().add(route).execute().await.map_err(io_error)
}

/// Gives the loopback device one more address.
pub(super) async fn add_loopback_address(handle: &Handle, address: Ipv4Addr) -> io::Result<()> {
    handle.address().add_ip(LOOPBACK, address.into(), HOST_PREFIX).execute().await.map_err(io_error)
}

/// Routes the unused addresses of a range to a dead end: a link on which nothing answers. A client
/// that connects to one, such as the address of a removed pod, gets "no route to host" after a
/// second.
///
/// Without any route, a non-blocking `connect` would get that error before it returns. Linux then
/// goes on connecting, but reports the socket as ready at once. A Sentinel polls such a socket in a
/// busy loop, and other clients take it for connected.
pub(super) async fn route_to_dead_end(
    handle: &Handle,
    range: Ipv4Addr,
    prefix: u8,
) -> io::Result<()> {
    let peer =
        LinkMessageBuilder::<LinkUnspec>::new().name("nobody").ifindex(DEAD_END_PEER).build();
    let pair = LinkMessageBuilder::<LinkVeth>::new("nowhere", "nobody")
        .ifindex(DEAD_END)
        .up()
        .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer)]))
        .build();
    handle.link().add(pair).execute().await.map_err(io_error)?;
    bring_up(handle, DEAD_END_PEER).await?;

    let route = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(range, prefix)
        .output_interface(DEAD_END)
        .scope(RouteScope::Link)
        .build();
    handle.route().add(route).execute().await.map_err(io_error)
}

/// Connects a pod to the hub with a new veth pair.
///
/// `hub` and `pod` are netlink sockets in the two network namespaces. `hub_end_index` is the
/// interface index for the hub's end, and must be unused in the hub. `node_address` is the source
/// of the hub's own packets to the pod.
pub(super) async fn connect_pod(
    hub: &Handle,
    pod: &Handle,
    pod_namespaces: &Namespaces,
    hub_end_index: u32,
    pod_address: Ipv4Addr,
    node_address: Ipv4Addr,
) -> io::Result<()> {
    let macs = VethMacs::for_index(hub_end_index);
    let peer = LinkMessageBuilder::<LinkUnspec>::new()
        .name("eth0")
        .ifindex(ETH0)
        .address(macs.pod_end.to_vec())
        .setns_by_fd(pod_namespaces.network().as_raw_fd())
        .build();
    let pair = LinkMessageBuilder::<LinkVeth>::new(format!("v{hub_end_index}"), "eth0")
        .ifindex(hub_end_index)
        .address(macs.hub_end.to_vec())
        .up()
        .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer)]))
        .build();
    hub.link().add(pair).execute().await.map_err(io_error)?;

    let hub_side = async {
        add_neighbour(hub, hub_end_index, pod_address, &macs.pod_end).await?;
        add_pod_route(hub, hub_end_index, pod_address, node_address).await
    };
    let pod_side = configure_pod_end(pod, pod_address, &macs.hub_end);
    tokio::try_join!(hub_side, pod_side)?;
    Ok(())
}

/// Brings a pod's interfaces up, and gives the pod its address and a default route to the hub.
async fn configure_pod_end(pod: &Handle, address: Ipv4Addr, hub_mac: &[u8]) -> io::Result<()> {
    bring_up(pod, LOOPBACK).await?;
    // `eth0` could not be created in the state "up": the kernel refuses that before the hub's end
    // of the pair exists.
    bring_up(pod, ETH0).await?;
    pod.address().add_ip(ETH0, address.into(), HOST_PREFIX).execute().await.map_err(io_error)?;

    // The gateway's address only stands for the hub's MAC address. `onlink` makes the kernel accept
    // a gateway that is in no subnet of the pod.
    add_neighbour(pod, ETH0, POD_GATEWAY, hub_mac).await?;
    let default_route = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .gateway(POD_GATEWAY)
        .output_interface(ETH0)
        .pref_source(address)
        .onlink()
        .build();
    pod.route().add(default_route).execute().await.map_err(io_error)
}

async fn add_neighbour(
    handle: &Handle,
    index: u32,
    address: Ipv4Addr,
    mac: &[u8],
) -> io::Result<()> {
    let neighbour = NeighbourMessageBuilder::new()
        .ifindex(index)
        .destination(address.into())
        .link_layer_address(mac)
        .build();
    handle.neighbour().add(neighbour).execute().await.map_err(io_error)
}

fn pod_route(index: u32, address: Ipv4Addr) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(address, HOST_PREFIX)
        .output_interface(index)
        .scope(RouteScope::Link)
}

/// Adds the hub's route to a pod. It replaces an existing route, because a pod that was removed a
/// moment ago may have had the same address.
pub(super) async fn add_pod_route(
    hub: &Handle,
    index: u32,
    address: Ipv4Addr,
    node_address: Ipv4Addr,
) -> io::Result<()> {
    let message = pod_route(index, address).pref_source(node_address).build();
    hub.route().replace(message).execute().await.map_err(io_error)
}

/// Adds a fallback route to the dead end (see [`route_to_dead_end`]) for one address. It applies
/// whenever no pod has that address.
pub(super) async fn reserve_address(hub: &Handle, address: Ipv4Addr) -> io::Result<()> {
    let message = pod_route(DEAD_END, address).priority(FALLBACK_METRIC).build();
    hub.route().replace(message).execute().await.map_err(io_error)
}

/// Removes the hub's route to a pod. A missing route, as after [`unplug`], is not an error.
pub(super) async fn remove_pod_route(
    hub: &Handle,
    index: u32,
    address: Ipv4Addr,
) -> io::Result<()> {
    let message = pod_route(index, address).build();
    match hub.route().del(message).execute().await.map_err(io_error) {
        Err(error) if error.raw_os_error() == Some(nix::errno::Errno::ESRCH as i32) => Ok(()),
        other => other,
    }
}

/// Takes the hub's end of a pod's veth pair down, like pulling the cable. Packets from and to the
/// pod are lost silently.
pub(super) async fn unplug(hub: &Handle, index: u32) -> io::Result<()> {
    let change = LinkUnspec::new_with_ifindex(index).down().build();
    hub.link().change(change).execute().await.map_err(io_error)
}
