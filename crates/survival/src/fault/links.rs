//! Cuts and restores network links between pods.
//!
//! The caller supplies a function that sends one test request over the links. The results of such
//! requests prove that the change took effect. Each proof is a call of [`Until::met`], which
//! repeats a poll until it returns [`Look::Ready`], or fails after a timeout.

use super::{FaultError, PROOF_TIMEOUT};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_target::{Link, Loss, Target};
use std::{
    future::Future,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

/// The result of a test request that was sent over a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Canary {
    /// The peer answered, possibly with a refusal, so packets pass in both directions. The text is
    /// the answer.
    Heard(String),
    /// No answer came before the timeout. The text describes the failure.
    Lost(String),
}

/// Cuts links, or makes them lose packets. As proof, one request must be answered before the cut
/// and one must be lost after it. A refusal does not count as lost, because the peer was reached.
///
/// Returns the time from which all the links are affected. On a cluster they are cut one node after
/// the other.
///
/// # Errors
/// [`FaultError`] if the peer does not answer before the cut, or still answers after it.
pub async fn cut_off<F>(
    target: &dyn Target,
    links: &[Link],
    loss: Loss,
    send_request: impl Fn() -> F,
) -> Result<Instant, FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    let in_a_row = 1;
    await_answers(&send_request, in_a_row).await?;

    target.cut(links, loss).await?;
    let cut_at = Instant::now();

    await_lost_request(&send_request, loss).await?;
    Ok(cut_at)
}

/// Sends requests until one is lost.
async fn await_lost_request<F>(send_request: &impl Fn() -> F, loss: Loss) -> Result<(), FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    let extra_time = match loss {
        Loss::Every => Duration::ZERO,
        // Most requests get through, so many must be sent. Each takes two seconds on a busy
        // cluster.
        Loss::OneIn(packets) => Duration::from_secs(10) * packets.get().into(),
    };

    let poll = || async {
        match send_request().await? {
            Canary::Lost(_) => Ok(Look::Ready(())),
            Canary::Heard(answer) => Ok(Look::NotYet(format!("it is answered: {answer}"))),
        }
    };
    Until::within(PROOF_TIMEOUT + extra_time).met("a question to be lost on its link", poll).await
}

/// Restores links that were cut with this `loss`. As proof, a request must be answered again. If
/// only some packets were lost, so many requests in a row must be answered that the chance of a
/// coincidence is below 1%.
///
/// # Errors
/// [`FaultError`] if requests are still lost.
pub async fn reconnect<F>(
    target: &dyn Target,
    links: &[Link],
    loss: Loss,
    send_request: impl Fn() -> F,
) -> Result<(), FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    target.heal(links).await?;

    let in_a_row = match loss {
        Loss::Every => 1,
        // Each request has two packets that could be lost: the request itself and its answer.
        Loss::OneIn(packets) => 3 * u32::from(packets.get()),
    };
    await_answers(&send_request, in_a_row).await
}

/// Sends requests until `in_a_row` consecutive ones are answered.
async fn await_answers<F>(send_request: &impl Fn() -> F, in_a_row: u32) -> Result<(), FaultError>
where
    F: Future<Output = Result<Canary, FaultError>>,
{
    let answer_streak = AtomicU32::new(0);
    let poll = || async {
        if let Canary::Lost(reason) = send_request().await? {
            answer_streak.store(0, Ordering::Relaxed);
            return Ok(Look::NotYet(reason));
        }

        let answered = answer_streak.fetch_add(1, Ordering::Relaxed) + 1;
        if answered >= in_a_row {
            return Ok(Look::Ready(()));
        }
        Ok(Look::NotYet(format!("{answered} of {in_a_row} were heard in a row")))
    };

    // Allow one more second for each request.
    let timeout = PROOF_TIMEOUT + Duration::from_secs(in_a_row.into());
    Until::within(timeout).met("a question to be heard at the other end of a link", poll).await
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
            redis_conformance_base::wait::pause(Duration::from_secs(2)).await;
            Ok(if asked.fetch_add(1, Ordering::Relaxed) < answered {
                Canary::Heard("PONG".into())
            } else {
                Canary::Lost("silent".into())
            })
        };
        assert_eq!(await_lost_request(&ask, loss).await.is_ok(), is_proven);
    }
}
