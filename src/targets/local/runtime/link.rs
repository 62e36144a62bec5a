//! Links, addresses and routes by rtnetlink: every pod has a routed pair of its own, and neighbours
//! are static.
//!
//! There is no bridge and no ARP between them: an ask that is sent before the other end is up would
//! be repeated only after a second.

use super::namespace::Namespaces;
use rtnetlink::{
    Handle, LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder, new_connection,
    packet_route::{
        link::{InfoData, InfoVeth, LinkHeader},
        route::RouteScope,
    },
};
use std::{io, net::Ipv4Addr, os::fd::AsRawFd};

/// The next hop of every pod, on every pair; it needs no address of its own.
const NEXT_HOP: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
/// The loopback device of every namespace.
const LOOPBACK: u32 = 1;
/// The pod's end of a pair.
const ETH0: u32 = 2;
/// The ends of the pair that leads nowhere, in the hub; those of pods come after it.
const NOWHERE: [u32; 2] = [2, 3];
/// The metric of a route that counts only if there is no other.
const LAST_RESORT: u32 = 1000;
/// The first index in the hub for a pod's pair.
pub(super) const FIRST: u32 = 4;

fn io_error(error: rtnetlink::Error) -> io::Error {
    match error {
        rtnetlink::Error::NetlinkError(message) => message.to_io(),
        other => io::Error::other(other),
    }
}

/// A socket in the network namespace of this thread; its task ends with the last handle.
pub(super) fn connect() -> io::Result<Handle> {
    let (connection, handle, _) = new_connection()?;
    tokio::spawn(connection);
    Ok(handle)
}

/// The loopback device up, with these addresses beside 127.0.0.1, and this range routed to it.
pub(super) async fn loopback(
    handle: &Handle,
    addresses: &[Ipv4Addr],
    range: Option<(Ipv4Addr, u8, Ipv4Addr)>,
) -> io::Result<()> {
    handle
        .link()
        .change(LinkUnspec::new_with_index(LOOPBACK).up().build())
        .execute()
        .await
        .map_err(io_error)?;
    for address in addresses {
        add_own(handle, *address).await?;
    }
    if let Some((to, prefix, source)) = range {
        let route = RouteMessageBuilder::<Ipv4Addr>::new()
            .destination_prefix(to, prefix)
            .output_interface(LOOPBACK)
            .pref_source(source)
            .scope(RouteScope::Link)
            .build();
        handle.route().add(route).execute().await.map_err(io_error)?;
    }
    Ok(())
}

/// Gives the loopback device one more address.
pub(super) async fn add_own(handle: &Handle, address: Ipv4Addr) -> io::Result<()> {
    handle.address().add(LOOPBACK, address.into(), 32).execute().await.map_err(io_error)
}

/// Where the range leads as far as no pod has the address: to a link on which nobody answers, so
/// that a client that connects hears after a second that there is no such host.
///
/// Without a route the refusal would come while `connect` is still at work. Linux then goes on
/// connecting and calls the socket ready at once: Sentinels spin on it, and others take it for
/// connected.
pub(super) async fn nowhere(handle: &Handle, range: Ipv4Addr, prefix: u8) -> io::Result<()> {
    let [here, there] = NOWHERE;
    let mut peer = LinkMessageBuilder::<LinkUnspec>::new().name("nobody").index(there).build();
    peer.header = LinkHeader { index: there, ..peer.header };
    let pair = LinkMessageBuilder::<LinkVeth>::new("nowhere", "nobody")
        .index(here)
        .up()
        .set_info_data(InfoData::Veth(InfoVeth::Peer(peer)))
        .build();
    handle.link().add(pair).execute().await.map_err(io_error)?;
    handle
        .link()
        .change(LinkUnspec::new_with_index(there).up().build())
        .execute()
        .await
        .map_err(io_error)?;
    let route = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(range, prefix)
        .output_interface(here)
        .scope(RouteScope::Link);
    handle.route().add(route.build()).execute().await.map_err(io_error)
}

/// Ties a pod to the hub: `index` is the hub end's, used for nothing else there.
pub(super) async fn tie(
    hub: &Handle,
    pod: &Handle,
    namespaces: &Namespaces,
    index: u32,
    address: Ipv4Addr,
    node: Ipv4Addr,
) -> io::Result<()> {
    let [_, a, b, c] = index.to_be_bytes();
    let (here, there) = ([0x0a, 0x58, 0, a, b, c], [0x0a, 0x59, 0, a, b, c]);
    let mut peer = LinkMessageBuilder::<LinkUnspec>::new()
        .name("eth0")
        .index(ETH0)
        .address(there.to_vec())
        .setns_by_fd(namespaces.network().as_raw_fd())
        .build();
    peer.header = LinkHeader { index: ETH0, ..peer.header };
    let pair = LinkMessageBuilder::<LinkVeth>::new(&format!("v{index}"), "eth0")
        .index(index)
        .address(here.to_vec())
        .up()
        .set_info_data(InfoData::Veth(InfoVeth::Peer(peer)))
        .build();
    hub.link().add(pair).execute().await.map_err(io_error)?;
    let hub_side = async {
        hub.neighbours()
            .add(index, address.into())
            .link_layer_address(&there)
            .execute()
            .await
            .map_err(io_error)?;
        route(hub, index, address, node).await
    };
    let pod_side = async {
        loopback(pod, &[], None).await?;
        // Only now: a peer that comes up before it has its other end is refused.
        pod.link()
            .change(LinkUnspec::new_with_index(ETH0).up().build())
            .execute()
            .await
            .map_err(io_error)?;
        pod.address().add(ETH0, address.into(), 32).execute().await.map_err(io_error)?;
        pod.neighbours()
            .add(ETH0, NEXT_HOP.into())
            .link_layer_address(&here)
            .execute()
            .await
            .map_err(io_error)?;
        let route = RouteMessageBuilder::<Ipv4Addr>::new()
            .gateway(NEXT_HOP)
            .output_interface(ETH0)
            .pref_source(address)
            .onlink()
            .build();
        pod.route().add(route).execute().await.map_err(io_error)
    };
    tokio::try_join!(hub_side, pod_side).map(|_| ())
}

fn pod_route(index: u32, address: Ipv4Addr) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(address, 32)
        .output_interface(index)
        .scope(RouteScope::Link)
}

/// Makes the way to a pod. One that went a moment ago may have had the address.
pub(super) async fn route(
    hub: &Handle,
    index: u32,
    address: Ipv4Addr,
    node: Ipv4Addr,
) -> io::Result<()> {
    hub.route()
        .add(pod_route(index, address).pref_source(node).build())
        .replace()
        .execute()
        .await
        .map_err(io_error)
}

/// Lets an address lead [`nowhere`] while no pod has it.
pub(super) async fn reserve(hub: &Handle, address: Ipv4Addr) -> io::Result<()> {
    hub.route()
        .add(pod_route(NOWHERE[0], address).priority(LAST_RESORT).build())
        .replace()
        .execute()
        .await
        .map_err(io_error)
}

/// Takes away the way to a pod; one that is gone (its plug is pulled) is no error.
pub(super) async fn forget(hub: &Handle, index: u32, address: Ipv4Addr) -> io::Result<()> {
    match hub.route().del(pod_route(index, address).build()).execute().await.map_err(io_error) {
        Err(error) if error.raw_os_error() == Some(nix::errno::Errno::ESRCH as i32) => Ok(()),
        other => other,
    }
}

/// Takes a pod's hub end down, as pulling the plug: what it sends and what is sent to it is lost
/// without a word.
pub(super) async fn unplug(hub: &Handle, index: u32) -> io::Result<()> {
    hub.link()
        .change(LinkUnspec::new_with_index(index).down().build())
        .execute()
        .await
        .map_err(io_error)
}
