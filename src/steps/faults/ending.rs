//! Redis ended: its pod deleted, its container killed, everything stopped and started; and how it comes back.

use crate::{
    fault::{self, Deletion},
    steps::{Failure, Step, World},
    survival::Event,
    target::Kill,
    wait::{Look, Until},
};
use cucumber::{then, when};
use std::time::{Duration, Instant};

impl World {
    pub(in crate::steps) async fn delete_redis_pod(&mut self, how: Deletion) -> Step {
        self.redis_is_about_to_end().await?;
        let pod = self.stage.redis_pod().await?;
        let (end, words) = match how {
            Deletion::InOrder => (Event::PodDeleted, "is deleted"),
            Deletion::ByForce => (Event::PodForceDeleted, "is deleted by force"),
        };
        self.a_fault_begins(&format!("{} {words}", fault::key_of(&pod).name));
        self.fault.end = Some(end);
        let target = self.stage.target().await?;
        fault::delete_pod(target.as_ref(), &pod, how).await?;
        Ok(())
    }

    pub(in crate::steps) async fn kill_redis_container(&mut self, how: Kill) -> Step {
        self.redis_is_about_to_end().await?;
        let container = self.stage.redis_container().await?;
        let (end, words) = match how {
            Kill::Term => (Event::ContainerTerminated, "is terminated"),
            Kill::Kill => (Event::ContainerKilled, "is killed"),
        };
        self.a_fault_begins(&format!("{} {words}", container.pod));
        self.fault.end = Some(end);
        let (target, grace) = (self.stage.target().await?, self.stage.grace()?);
        if how == Kill::Kill {
            fault::kill_container(target.as_ref(), &container, how).await?;
        } else if fault::terminate_container(target.as_ref(), &container, grace).await? {
            self.fault.outlived_its_grace = true;
            self.stage.note(format!("SIGTERM did not end it in the {} s of its grace period: it was killed", grace.as_secs()));
        }
        Ok(())
    }
}

/// Deletes the pod as `kubectl delete pod` does. Redis can shut down properly, and a new pod replaces it.
#[when("the Redis pod is deleted")]
async fn the_redis_pod_is_deleted(world: &mut World) -> Step {
    world.delete_redis_pod(Deletion::InOrder).await
}

/// Same fault as `the Redis pod is deleted`. Use it in an outline beside `by force`.
#[when("the Redis pod is deleted in order")]
async fn the_redis_pod_is_deleted_in_order(world: &mut World) -> Step {
    world.delete_redis_pod(Deletion::InOrder).await
}

/// Deletes the pod as `kubectl delete pod --grace-period=0 --force` does. Redis has no time to shut down.
#[when("the Redis pod is deleted by force")]
async fn the_redis_pod_is_deleted_by_force(world: &mut World) -> Step {
    world.delete_redis_pod(Deletion::ByForce).await
}

/// Deletes every pod as `kubectl delete pod` does and waits until Redis is ready again before the next one.
#[when("each Redis pod is deleted, one after the other")]
async fn each_pod_is_deleted(world: &mut World) -> Step {
    let names: Vec<String> = world.stage.redis_pods().await?.iter().map(|pod| fault::key_of(pod).name).collect();
    for name in names {
        world.stage.spoken_of = Some(name);
        world.delete_redis_pod(Deletion::InOrder).await?;
        world.redis_becomes_ready(None).await?;
    }
    world.stage.spoken_of = None;
    Ok(())
}

/// Sends SIGKILL to Redis, so that it cannot save anything. The container restarts in the same pod.
#[when("the Redis pod is killed")]
async fn the_redis_pod_is_killed(world: &mut World) -> Step {
    world.kill_redis_container(Kill::Kill).await
}

/// Same fault as `the Redis pod is killed`: SIGKILL, then a restart in the same pod.
#[when("the Redis container is killed")]
async fn the_redis_container_is_killed(world: &mut World) -> Step {
    world.kill_redis_container(Kill::Kill).await
}

/// Sends SIGTERM to Redis, and SIGKILL if it still runs after the grace period. The container restarts in the same pod.
#[when("the Redis container is terminated")]
async fn the_redis_container_is_terminated(world: &mut World) -> Step {
    world.kill_redis_container(Kill::Term).await
}

/// Use it after a fault. Waits until every Redis pod is ready and Redis answers clients.
#[then(expr = "Redis is ready again within {int} seconds")]
async fn redis_is_ready_again(world: &mut World, seconds: u64) -> Step {
    let limit = Duration::from_secs(seconds);
    world.recovery_is_due(Instant::now(), limit, "the document", None);
    world.redis_becomes_ready(Some(limit)).await?;
    world.redis_is_back();
    if let Some(began) = world.fault.began {
        world.stage.note(format!("ready and answering {:.1} s after the fault", began.elapsed().as_secs_f64()));
    }
    Ok(())
}

/// Waits until Redis is ready and answers. The limit follows from its probes and `terminationGracePeriodSeconds`.
#[then("Redis serves again within the time that its manifests give")]
async fn redis_serves_again(world: &mut World) -> Step {
    // The kubelet waits 10 s before it starts a container again that has ended before.
    let limit = world.stage.start_limit()? + world.stage.grace()? + Duration::from_secs(10);
    world.recovery_is_due(Instant::now(), limit, "the probes and grace period of its manifests", None);
    world.redis_becomes_ready(Some(limit)).await?;
    world.redis_is_back();
    if let Some(began) = world.fault.began {
        world.stage.note(format!("serves again {:.1} s after the fault", began.elapsed().as_secs_f64()));
    }
    Ok(())
}

/// Stops every pod at once, keeps only the volumes, and starts everything again.
#[when("the whole cluster is stopped and started")]
async fn the_whole_cluster_is_restarted(world: &mut World) -> Step {
    world.redis_is_about_to_end().await?;
    let before = world.stage.redis_pod().await?;
    let container = world.stage.redis_container().await?;
    let target = world.stage.target().await?;
    let process = target.process(&container).await?;
    world.a_fault_begins("everything is stopped, only volumes are kept");
    target.restart_everything().await?;
    let redis = world.stage.redis()?;
    Until::within(Duration::from_secs(120))
        .on(target.changes())
        .met::<_, Failure, _>("another process of Redis than before the restart", || async {
            for pod in redis.pods(target.as_ref()).await? {
                if pod["metadata"]["uid"] != before["metadata"]["uid"] {
                    return Ok(Look::Ready(()));
                }
                if target.process(&redis.container_in(&pod)).await.is_ok_and(|now| now.started > process.started) {
                    return Ok(Look::Ready(()));
                }
            }
            Ok(Look::NotYet("the pod of before".into()))
        })
        .await
}
