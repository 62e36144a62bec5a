//! Drops the packets that some addresses send to this network namespace, with routing rules.
//!
//! This runs in a pod of an existing cluster, where there is no `nft` and no access to the node.

use super::link::{io_error, open_netlink};
use futures::TryStreamExt as _;
use rtnetlink::{
    Handle,
    packet_route::{
        AddressFamily,
        rule::{RuleAction, RuleAttribute, RuleMessage},
    },
};
use std::{io, net::IpAddr, process::ExitCode};

/// The table that delivers packets for the namespace's own addresses.
const LOCAL_TABLE: u8 = 255;
/// The priority of the rules that drop packets.
const DROP_PRIORITY: u32 = 1;
/// The priority to which the rule for [`LOCAL_TABLE`] moves. It begins at 0, before all others.
const LOCAL_PRIORITY: u32 = 2;

/// Drops the packets of these senders from now on, and no longer those of others.
pub(crate) fn main(senders: &[IpAddr]) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    match runtime.and_then(|runtime| runtime.block_on(replace_rules(senders))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("changing the routing rules: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn replace_rules(senders: &[IpAddr]) -> io::Result<()> {
    let handle = open_netlink()?;
    let mut rules: Vec<RuleMessage> = Vec::new();
    for family in [AddressFamily::Inet, AddressFamily::Inet6] {
        let listed: Vec<_> = handle
            .rule()
            .dump()
            .match_family(family)
            .execute()
            .try_collect()
            .await
            .map_err(io_error)?;
        rules.extend(listed);
    }

    for &sender in senders {
        if !rules.iter().any(|rule| dropped_sender(rule) == Some(sender)) {
            add_rule(&handle, drop_rule(sender)).await?;
        }
    }
    for rule in rules {
        let comes_first = rule.header.table == LOCAL_TABLE && !has_priority(&rule, LOCAL_PRIORITY);
        if comes_first {
            let mut moved = rule.clone();
            moved.attributes = vec![RuleAttribute::Priority(LOCAL_PRIORITY)];
            add_rule(&handle, moved).await?;
        }

        let is_healed = dropped_sender(&rule).is_some_and(|sender| !senders.contains(&sender));
        if comes_first || is_healed {
            handle.rule().del(rule).execute().await.map_err(io_error)?;
        }
    }
    Ok(())
}

async fn add_rule(handle: &Handle, rule: RuleMessage) -> io::Result<()> {
    handle.rule().add(rule).execute().await.map_err(io_error)
}

fn drop_rule(sender: IpAddr) -> RuleMessage {
    let mut rule = RuleMessage::default();
    (rule.header.family, rule.header.src_len) =
        if sender.is_ipv4() { (AddressFamily::Inet, 32) } else { (AddressFamily::Inet6, 128) };
    rule.header.action = RuleAction::BlackHole;
    rule.attributes = vec![RuleAttribute::Priority(DROP_PRIORITY), RuleAttribute::Source(sender)];
    rule
}

/// Returns the address whose packets a rule of ours drops.
fn dropped_sender(rule: &RuleMessage) -> Option<IpAddr> {
    if !has_priority(rule, DROP_PRIORITY) {
        return None;
    }
    rule.attributes.iter().find_map(|attribute| match attribute {
        RuleAttribute::Source(sender) => Some(*sender),
        _ => None,
    })
}

fn has_priority(rule: &RuleMessage, priority: u32) -> bool {
    rule.attributes.contains(&RuleAttribute::Priority(priority))
}
