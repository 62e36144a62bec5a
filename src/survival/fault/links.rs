//! Links cut and healed, with a request over them as proof.

use super::{FaultError, PROOF};
use crate::{
    base::wait::{Look, Until},
    targets::{Link, Loss, Target},
};
use std::{
    future::Future,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

/// What became of a question that was sent over a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Canary {
    /// The peer answered, if only by a refusal: packets go both ways.
    Heard(String),
    /// Nobody said anything for as long as one waited.
    Lost(String),
}

/// Cuts links, or lets them lose packets; proof is that a question was heard before and one is lost
/// now. A refusal is no proof: a peer that refuses is reached. Gives the moment from which on none
/// of them let everything through: on a cluster they are cut one node after the other.
///
/// # Errors
/// [`FaultError`] when the peer does not answer before, or still answers.
pub async fn cut_off<F>(
    target: &dyn Target,
    links: &[Link],
    lost: Loss,
    ask: impl Fn() -> F,
) -> Result<Instant, FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    is_heard(&ask, 1).await?;
    target.cut(links, lost).await?;
    let since = Instant::now();
    is_lost(&ask, lost).await.map(|()| since)
}

async fn is_lost<F>(ask: &impl Fn() -> F, lost: Loss) -> Result<(), FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    let for_chance = match lost {
        Loss::Every => Duration::ZERO,
        // Most requests get through, and one takes two seconds on a busy cluster.
        Loss::OneIn(packets) => Duration::from_secs(10) * packets.get().into(),
    };
    Until::within(PROOF + for_chance)
        .met("a question to be lost on its link", || async {
            Ok(match ask().await? {
                Canary::Lost(_) => Look::Ready(()),
                Canary::Heard(answer) => Look::NotYet(format!("it is answered: {answer}")),
            })
        })
        .await
}

/// Heals links that lost these packets; proof is that a question is heard again, and so many in a
/// row where only some were lost that fewer than one time in a hundred it would be chance.
///
/// # Errors
/// [`FaultError`] when one is still lost.
pub async fn reconnect<F>(
    target: &dyn Target,
    links: &[Link],
    lost: Loss,
    ask: impl Fn() -> F,
) -> Result<(), FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    target.heal(links).await?;
    let in_a_row = match lost {
        Loss::Every => 1,
        // A question that goes one way and an answer that goes the other.
        Loss::OneIn(packets) => 3 * u32::from(packets.get()),
    };
    is_heard(&ask, in_a_row).await
}

async fn is_heard<F>(ask: &impl Fn() -> F, in_a_row: u32) -> Result<(), FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    let heard = AtomicU32::new(0);
    // Each of them takes a moment.
    Until::within(PROOF + Duration::from_secs(in_a_row.into()))
        .met("a question to be heard at the other end of a link", || async {
            if let Canary::Lost(silence) = ask().await? {
                heard.store(0, Ordering::Relaxed);
                return Ok(Look::NotYet(silence));
            }
            let heard = heard.fetch_add(1, Ordering::Relaxed) + 1;
            Ok(if heard >= in_a_row {
                Look::Ready(())
            } else {
                Look::NotYet(format!("{heard} of {in_a_row} were heard in a row"))
            })
        })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOME: Loss = Loss::OneIn(std::num::NonZeroU16::new(10).expect("not 0"));

    #[rstest::rstest]
    #[case::by_chance(SOME, 40, true)]
    #[case::no_packet_is_lost(SOME, u32::MAX, false)]
    #[case::a_partition(Loss::Every, 40, false)]
    #[tokio::test(start_paused = true)]
    async fn only_random_loss_may_let_many_requests_through(
        #[case] loss: Loss,
        #[case] answered: u32,
        #[case] is_proven: bool,
    ) {
        let asked = AtomicU32::new(0);
        let ask = || async {
            crate::base::wait::pause(Duration::from_secs(2)).await;
            Ok(if asked.fetch_add(1, Ordering::Relaxed) < answered {
                Canary::Heard("PONG".into())
            } else {
                Canary::Lost("silent".into())
            })
        };
        assert_eq!(is_lost(&ask, loss).await.is_ok(), is_proven);
    }
}
