//! The DNS server of the cluster that is simulated on this machine. It answers from the records in
//! [`Names`] over UDP and TCP, and never forwards a query.

use super::{Names, namespace::Namespaces};
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, QTYPE, Question, RCODE, ResourceRecord, TYPE,
    rdata::{A, CNAME, PTR, RData, SRV},
};
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock, PoisonError, RwLock},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
};

/// The time to live of each record, which is the same as in a real cluster. No client here caches
/// longer.
const TTL_SECONDS: u32 = 5;
/// The largest UDP reply without EDNS, in bytes.
const UDP_LIMIT: usize = 512;
/// The largest UDP query that is read, in bytes.
const UDP_QUERY_LIMIT: usize = 4096;
/// The longest chain of CNAME records that is followed.
const MAX_ALIAS_CHAIN: usize = 8;
/// How long a TCP client may stay silent before its connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The current records, which are replaced as a whole.
type SharedNames = Arc<RwLock<Arc<Names>>>;

/// A runtime with one thread that serves the resolvers of all clusters, and nothing else.
///
/// Redis and Sentinel block while they look a name up, and a Sentinel that has stalled for two
/// seconds takes part in nothing for thirty seconds. The threads that all other tasks share may be
/// busy for long enough to cause that.
static RESOLVER_RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(1).thread_name("resolver").enable_all().build()
});

/// Serves `names` at `address` until the returned tasks are dropped. `hub` is the network namespace
/// to which all pods are connected.
pub(super) async fn start(
    hub: &Namespaces,
    address: SocketAddr,
    names: &SharedNames,
) -> io::Result<JoinSet<()>> {
    let runtime = match RESOLVER_RUNTIME.as_ref() {
        Ok(runtime) => runtime.handle(),
        Err(error) => return Err(io::Error::new(error.kind(), error.to_string())),
    };
    let (udp, tcp) = hub.inside(move || bind_sockets(address, runtime)).await?;

    let mut tasks = JoinSet::new();
    tasks.spawn_on(serve_udp(udp, Arc::clone(names)), runtime);
    tasks.spawn_on(serve_tcp(tcp, Arc::clone(names)), runtime);
    Ok(tasks)
}

fn bind_sockets(address: SocketAddr, runtime: &Handle) -> io::Result<(UdpSocket, TcpListener)> {
    let udp = std::net::UdpSocket::bind(address)?;
    udp.set_nonblocking(true)?;
    let tcp = std::net::TcpListener::bind(address)?;
    tcp.set_nonblocking(true)?;

    // A Tokio socket belongs to the runtime in which it is created.
    let _runtime = runtime.enter();
    Ok((UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?))
}

fn snapshot(names: &SharedNames) -> Arc<Names> {
    Arc::clone(&names.read().unwrap_or_else(PoisonError::into_inner))
}

async fn serve_udp(socket: UdpSocket, names: SharedNames) {
    let mut buffer = vec![0; UDP_QUERY_LIMIT];
    let mut rotation = 0;
    loop {
        // An error concerns an earlier reply that could not be delivered, because its pod is gone.
        // The next query is not affected.
        let Ok((length, from)) = socket.recv_from(&mut buffer).await else { continue };
        rotation += 1;

        let query = &buffer[..length];
        let is_udp = true;
        let Some(reply) = answer(query, &snapshot(&names), rotation, is_udp) else { continue };
        if let Err(error) = socket.send_to(&reply, from).await {
            tracing::debug!(%error, %from, "an answer of the resolver was not taken");
        }
    }
}

async fn serve_tcp(listener: TcpListener, names: SharedNames) {
    let mut clients = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((stream, _)) = accepted {
                    clients.spawn(serve_tcp_client(stream, Arc::clone(&names)));
                }
            }
            // Reap the tasks of clients that have left.
            Some(_) = clients.join_next() => {}
        }
    }
}

/// Answers the queries of one connection. Over TCP, each message starts with its length.
async fn serve_tcp_client(mut stream: TcpStream, names: SharedNames) {
    let mut rotation = 0;
    while let Ok(Ok(query_length)) = tokio::time::timeout(IDLE_TIMEOUT, stream.read_u16()).await {
        let mut query = vec![0; usize::from(query_length)];
        if stream.read_exact(&mut query).await.is_err() {
            return;
        }

        rotation += 1;
        let is_udp = false;
        let Some(reply) = answer(&query, &snapshot(&names), rotation, is_udp) else { return };

        let Ok(reply_length) = u16::try_from(reply.len()) else { return };
        let mut message = reply_length.to_be_bytes().to_vec();
        message.extend(reply);
        if stream.write_all(&message).await.is_err() {
            return;
        }
    }
}

/// Returns the reply to one DNS message, or `None` if the message is not a query.
///
/// `rotation` counts the queries so far. It decides which address comes first, so that clients
/// spread over the addresses of a name.
fn answer(message: &[u8], names: &Names, rotation: usize, is_udp: bool) -> Option<Vec<u8>> {
    let Ok(query) = Packet::parse(message) else {
        // The query is malformed or has several questions. Without a reply, the client would wait
        // for its timeout.
        return not_implemented_reply(message);
    };
    if query.has_flags(PacketFlag::RESPONSE) {
        return None;
    }

    // With the extension EDNS, a client says that it takes larger UDP replies.
    let udp_limit = match query.opt() {
        Some(edns) => usize::from(edns.udp_packet_size).max(UDP_LIMIT),
        None => UDP_LIMIT,
    };
    let question = query.questions.first()?.clone().into_owned();

    let mut reply = empty_reply(query);
    reply.questions = vec![question.clone()];
    let asked_name = question.qname.to_string().to_ascii_lowercase();
    let asked_name = asked_name.trim_end_matches('.');
    reply.answers = find_records(asked_name, &question, names, rotation);
    let exists = !reply.answers.is_empty() || name_exists(asked_name, names);
    *reply.rcode_mut() = if exists { RCODE::NoError } else { RCODE::NameError };

    let bytes = reply.build_bytes_vec_compressed().ok()?;
    if is_udp && bytes.len() > udp_limit {
        // A truncated reply makes the client ask again over TCP.
        reply.answers.clear();
        reply.set_flags(PacketFlag::TRUNCATION);
        return reply.build_bytes_vec_compressed().ok();
    }
    Some(bytes)
}

/// Turns a query into an authoritative reply without any records.
fn empty_reply(query: Packet<'_>) -> Packet<'_> {
    let mut reply = query.into_reply();
    reply.answers.clear();
    reply.name_servers.clear();
    reply.additional_records.clear();
    reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER | PacketFlag::RECURSION_AVAILABLE);
    reply
}

/// Builds a "not implemented" reply from the header of a message that cannot be parsed. Returns
/// `None` if the message has no complete header or is a response itself.
fn not_implemented_reply(message: &[u8]) -> Option<Vec<u8>> {
    // A header has two bytes of ID, two bytes of flags, and the record counts.
    const HEADER_BYTES: usize = 12;
    // In the first byte of flags:
    const RESPONSE: u8 = 0x80;
    const OPCODE_AND_RECURSION_DESIRED: u8 = 0x79;
    // In the second byte of flags:
    const RECURSION_AVAILABLE: u8 = 0x80;
    const NOT_IMPLEMENTED: u8 = 0x04;

    let header = message.get(..HEADER_BYTES)?;
    let query_flags = header[2];
    if query_flags & RESPONSE != 0 {
        return None;
    }

    let mut reply = header.to_vec();
    reply[2] = RESPONSE | (query_flags & OPCODE_AND_RECURSION_DESIRED);
    reply[3] = RECURSION_AVAILABLE | NOT_IMPLEMENTED;
    // The reply has no records, so all counts are 0.
    reply[4..].fill(0);
    Some(reply)
}

/// Returns the records that answer `question`: first the chain of aliases, then the records of the
/// name at its end.
///
/// `asked_name` is the question's name in lower case and without the trailing dot.
fn find_records<'a>(
    asked_name: &str,
    question: &Question<'_>,
    names: &Names,
    rotation: usize,
) -> Vec<ResourceRecord<'a>> {
    let mut records = Vec::new();
    // The current name, both as a key of `names` and as it is spelled in the reply.
    let mut current_key = asked_name.to_owned();
    let mut current_name = question.qname.clone().into_owned();

    for _ in 0..MAX_ALIAS_CHAIN {
        let Some(target) = names.aliases.get(&current_key) else { break };
        let Some(target_name) = parse_name(target) else { break };
        records.push(new_record(&current_name, RData::CNAME(CNAME(target_name.clone()))));
        // A client that asks for the alias itself does not want it followed.
        if question.qtype == QTYPE::TYPE(TYPE::CNAME) {
            return records;
        }
        current_key = target.trim_end_matches('.').to_ascii_lowercase();
        current_name = target_name;
    }

    let wants = |kind: TYPE| question.qtype == QTYPE::TYPE(kind) || question.qtype == QTYPE::ANY;
    let mut record_data = Vec::new();
    if wants(TYPE::A) {
        record_data.extend(address_data(&current_key, names, rotation));
    }
    if wants(TYPE::SRV) {
        record_data.extend(service_data(&current_key, names));
    }
    if wants(TYPE::PTR) {
        record_data.extend(pointer_data(&current_key, names));
    }

    records.extend(record_data.into_iter().map(|data| new_record(&current_name, data)));
    records
}

/// Returns the A records of `name`, rotated by `rotation` places.
fn address_data<'a>(name: &str, names: &Names, rotation: usize) -> Vec<RData<'a>> {
    let mut addresses = names.addresses.get(name).cloned().unwrap_or_default();
    if !addresses.is_empty() {
        let first = rotation % addresses.len();
        addresses.rotate_left(first);
    }
    addresses.into_iter().map(|address| RData::A(A::from(address))).collect()
}

/// Returns the SRV records of `name`.
fn service_data<'a>(name: &str, names: &Names) -> Vec<RData<'a>> {
    let Some(services) = names.services.get(name) else { return Vec::new() };

    let mut data = Vec::new();
    for (port, target) in services {
        if let Some(target) = parse_name(target) {
            data.push(RData::SRV(SRV { priority: 0, weight: 100, port: *port, target }));
        }
    }
    data
}

/// Returns the PTR records of a reverse name: one for each name that has the address.
fn pointer_data<'a>(reverse_name: &str, names: &Names) -> Vec<RData<'a>> {
    let Some(address) = parse_reverse_name(reverse_name) else { return Vec::new() };
    names
        .addresses
        .iter()
        .filter(|(_, addresses)| addresses.contains(&address))
        .filter_map(|(name, _)| parse_name(name))
        .map(|name| RData::PTR(PTR(name)))
        .collect()
}

fn parse_name<'a>(text: &str) -> Option<Name<'a>> {
    Name::new(text).ok().map(Name::into_owned)
}

fn new_record<'a>(owner: &Name<'_>, data: RData<'a>) -> ResourceRecord<'a> {
    ResourceRecord::new(owner.clone().into_owned(), CLASS::IN, TTL_SECONDS, data)
}

/// Whether `name`, or a name below it, has records of any type. Such a name gets an empty reply
/// instead of NXDOMAIN.
fn name_exists(name: &str, names: &Names) -> bool {
    let suffix = format!(".{name}");
    let mut known_names =
        names.addresses.keys().chain(names.services.keys()).chain(names.aliases.keys());
    if known_names.any(|known| known == name || known.ends_with(&suffix)) {
        return true;
    }

    let Some(address) = parse_reverse_name(name) else { return false };
    names.addresses.values().any(|addresses| addresses.contains(&address))
}

/// Returns the address that a name under `in-addr.arpa` stands for.
fn parse_reverse_name(name: &str) -> Option<Ipv4Addr> {
    let mut octets: Vec<u8> = name
        .strip_suffix(".in-addr.arpa")?
        .split('.')
        .map(|part| part.parse().ok())
        .collect::<Option<_>>()?;
    octets.reverse();
    <[u8; 4]>::try_from(octets).ok().map(Ipv4Addr::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use simple_dns::{QCLASS, Question};

    fn names() -> Names {
        let redis = "redis.shop.svc.cluster.local".to_owned();
        Names {
            addresses: [
                (redis.clone(), vec![Ipv4Addr::new(10, 96, 0, 20)]),
                (
                    "many.shop.svc.cluster.local".into(),
                    (1..=60).map(|n| Ipv4Addr::new(10, 244, 0, n)).collect(),
                ),
                ("none.shop.svc.cluster.local".into(), vec![]),
            ]
            .into(),
            services: [(
                "_redis._tcp.redis.shop.svc.cluster.local".into(),
                vec![(6379, redis.clone())],
            )]
            .into(),
            aliases: [
                ("cache.shop.svc.cluster.local".into(), redis),
                ("out.shop.svc.cluster.local".into(), "example.org".into()),
            ]
            .into(),
        }
    }

    fn ask(name: &str, kind: TYPE, udp: bool) -> Packet<'static> {
        let mut query = Packet::new_query(7);
        query.questions.push(Question::new(
            Name::new_unchecked(name).into_owned(),
            kind.into(),
            QCLASS::CLASS(CLASS::IN),
            false,
        ));
        let bytes = query.build_bytes_vec().expect("a question can be written");
        let reply = answer(&bytes, &names(), 0, udp).expect("a question is answered");
        Packet::parse(reply.leak()).expect("the answer can be read")
    }

    #[rstest]
    #[case("redis.shop.svc.cluster.local", TYPE::A, RCODE::NoError, 1)]
    #[case("REDIS.Shop.svc.cluster.local", TYPE::A, RCODE::NoError, 1)]
    #[case("redis.shop.svc.cluster.local", TYPE::AAAA, RCODE::NoError, 0)]
    #[case("none.shop.svc.cluster.local", TYPE::A, RCODE::NoError, 0)]
    #[case("shop.svc.cluster.local", TYPE::A, RCODE::NoError, 0)]
    #[case("redis", TYPE::A, RCODE::NameError, 0)]
    #[case("redis.shop.svc.cluster.local.shop.svc.cluster.local", TYPE::A, RCODE::NameError, 0)]
    #[case("cache.shop.svc.cluster.local", TYPE::A, RCODE::NoError, 2)]
    #[case("out.shop.svc.cluster.local", TYPE::A, RCODE::NoError, 1)]
    #[case("_redis._tcp.redis.shop.svc.cluster.local", TYPE::SRV, RCODE::NoError, 1)]
    #[case("20.0.96.10.in-addr.arpa", TYPE::PTR, RCODE::NoError, 1)]
    #[case("21.0.96.10.in-addr.arpa", TYPE::PTR, RCODE::NameError, 0)]
    fn names_are_known_empty_or_unknown(
        #[case] name: &str,
        #[case] kind: TYPE,
        #[case] code: RCODE,
        #[case] count: usize,
    ) {
        let reply = ask(name, kind, true);
        assert_eq!((reply.rcode(), reply.answers.len()), (code, count));
    }

    #[test]
    fn what_does_not_fit_into_a_datagram_is_had_by_tcp() {
        let short = ask("many.shop.svc.cluster.local", TYPE::A, true);
        assert!(short.has_flags(PacketFlag::TRUNCATION) && short.answers.is_empty());
        assert_eq!(ask("many.shop.svc.cluster.local", TYPE::A, false).answers.len(), 60);
    }

    #[rstest]
    #[case(&[])]
    #[case(&[0; 5])]
    #[case(&[0xff; 40])]
    #[case(&[0, 1, 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0])]
    fn nonsense_gets_no_answer_and_does_no_harm(#[case] bytes: &[u8]) {
        assert_eq!(answer(bytes, &names(), 0, true), None);
    }
}
