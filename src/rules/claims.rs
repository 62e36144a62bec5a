//! Decides whether a claim is meant for the data of a Redis. Any other claim may hold the data of
//! another program.

use crate::{
    base::products,
    manifest::{
        Object, Place, Workload, is_built_in,
        json::{every_text, labels, list, text},
        roles::{Server, Volume},
    },
    rules::Facts,
};
use serde_json::Value;
use std::collections::BTreeSet;

const KIND: &str = "PersistentVolumeClaim";
/// Words of a name that say nothing about its owner.
const NEUTRAL: [&str; 12] = [
    "",
    "data",
    "pv",
    "pvc",
    "claim",
    "volume",
    "vol",
    "storage",
    "disk",
    "persistent",
    "deployment",
    "statefulset",
];

fn words(name: &str) -> BTreeSet<&str> {
    name.split(['-', '.', '_', '/']).filter(|word| !NEUTRAL.contains(word)).collect()
}

/// Whether an object may mount a claim: as a volume, by a claim template, or in any field of a
/// custom kind.
fn uses(object: &Object, claim: &str) -> bool {
    let is_its_template = |template: &Value| {
        let ordinal =
            claim.strip_prefix(&format!("{}-{}-", text(template, "/metadata/name"), object.name()));
        ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
    };
    let mut names = Vec::new();
    if let Some(workload) = Workload::of(object) {
        let volumes = list(&object.json, &format!("{}/volumes", workload.pod_spec()));
        names.extend(volumes.iter().map(|volume| text(volume, "/persistentVolumeClaim/claimName")));
    } else if !is_built_in(object.api_version()) {
        every_text(&object.json, &mut names);
    }
    names.contains(&claim)
        || list(&object.json, "/spec/volumeClaimTemplates").iter().any(is_its_template)
}

impl Facts<'_> {
    fn users_of_claim(&self, server: &Server, claim: &str) -> usize {
        // A custom kind may create pods in any namespace.
        let is_near = |object: &&Object| {
            object.namespace() == server.id.workload.namespace || !is_built_in(object.api_version())
        };
        self.set.all.objects.iter().filter(is_near).filter(|object| uses(object, claim)).count()
    }

    /// Whether a claim is named after this server's workload, or after the only Redis of the
    /// namespace.
    fn is_named_for(&self, server: &Server, claim: &str) -> bool {
        let key = &server.id.workload;
        let (servers, owner): (BTreeSet<_>, BTreeSet<_>) =
            words(claim).into_iter().partition(|word| products::is_redis(word));
        let is_only_redis = || {
            self.roles
                .redis
                .iter()
                .filter(|redis| redis.server.id.workload.namespace == key.namespace)
                .count()
                == 1
        };
        let is_alone = || {
            self.workload(server).is_some_and(|workload| {
                workload.containers().filter(|container| !container.init).count() == 1
            })
        };
        if servers.is_empty() {
            !owner.is_empty() && owner == words(&key.name) && is_alone()
        } else {
            words(claim) == words(&key.name)
                || owner.is_subset(&words(&key.name)) && is_only_redis()
        }
    }

    /// The one claim that nothing uses, that is named for this server, and whose labels name no
    /// other application.
    pub(super) fn meant_claim(&self, server: &Server) -> Option<&Object> {
        let own = self.workload(server)?.labels();
        let is_of_another = |claim: &Object| {
            let mut applications = ["app", "app.kubernetes.io/name"]
                .into_iter()
                .filter_map(|label| labels(&claim.json).get(label));
            applications.any(|name| {
                own.values().all(|value| value != name)
                    && !self.is_named_for(server, text(name, ""))
            })
        };
        let claims = self.set.of_kind(KIND, &server.id.workload.namespace).iter();
        let mut meant = claims.filter(|claim| {
            self.is_named_for(server, claim.name())
                && !is_of_another(claim)
                && self.users_of_claim(server, claim.name()) == 0
        });
        self.set.get(&meant.next().filter(|_| meant.next().is_none())?.key())
    }

    /// The name and the line of a claim of its pod that no container mounts, and that is named for
    /// no other purpose.
    pub(super) fn unmounted_claim(&self, server: &Server) -> Option<(&str, Place)> {
        let workload = self.workload(server)?;
        let (name, pointer, _) = workload.unmounted().into_iter().find(|(name, _, volume)| {
            let claim = volume["persistentVolumeClaim"]["claimName"]
                .as_str()
                .or(volume["metadata"]["name"].as_str());
            claim.is_some_and(|claim| {
                ![claim, *name]
                    .into_iter()
                    .flat_map(words)
                    .any(|word| Volume::OTHER_FILES.contains(&word))
            })
        })?;
        Some((name, workload.object.place_of(&pointer)))
    }

    /// Names the claim that was meant for the data. Empty if there is none.
    pub(super) fn unused_claim(&self, server: &Server) -> String {
        if let Some((name, place)) = self.unmounted_claim(server) {
            return format!(
                "; no container mounts the volume {name} ({}:{})",
                place.file.display(),
                place.line
            );
        }
        self.meant_claim(server).map_or_else(String::new, |claim| {
            format!(
                "; claim {} is mounted by nothing ({}:{})",
                claim.name(),
                claim.place.file.display(),
                claim.place.line
            )
        })
    }

    /// A name for a new claim that no object has or uses.
    pub(super) fn free_claim_name(&self) -> Option<String> {
        let (server, key) = (&self.redis.server, &self.redis.server.id.workload);
        let mut names =
            ["data", "redis-data", "data-2"].into_iter().map(|end| format!("{}-{end}", key.name));
        names.find(|name| {
            self.set.named(KIND, &key.namespace, name).is_none()
                && self.users_of_claim(server, name) == 0
        })
    }

    /// Whether a mount of the Redis container is a writable claim that serves no other purpose and
    /// no other workload.
    pub(super) fn is_mount_for_data(&self, mount: &Value) -> bool {
        let (server, name) = (&self.redis.server, text(mount, "/name"));
        let Some(workload) = self.workload(server).filter(|_| mount["readOnly"] != true) else {
            return false;
        };
        let of_volume = workload
            .volume(name)
            .and_then(|(_, volume)| volume["persistentVolumeClaim"]["claimName"].as_str());
        let of_volume = of_volume.filter(|claim| {
            self.is_named_for(server, claim) || self.users_of_claim(server, claim) == 1
        });
        let is_for_others = |word: &str| {
            Volume::OTHER_FILES.contains(&word) && !words(&server.id.workload.name).contains(word)
        };
        let claim = workload.claim_template(name).map(|_| name).or(of_volume);
        claim.is_some_and(|claim| {
            ![claim, text(mount, "/mountPath")].into_iter().flat_map(words).any(is_for_others)
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        manifest::{Edit, ManifestSet, Roles, applications::Usage, roles::Volume},
        rules::{failed_start, repairs},
        verdicts::finding::Finding,
    };
    use rstest::rstest;

    const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: jobs}\nspec:\n  containers:\n  \
                       - name: redis\n    image: redis:7\n";
    const WORKFLOW: &str =
        "---\n{apiVersion: example.org/v1, kind: Backup, metadata: {name: b}, spec: {to: CLAIM}}";
    const MOUNT: &str = "    volumeMounts: [{name: a, mountPath: /mnt}]\n  volumes: [{name: a, \
                         persistentVolumeClaim: {claimName: CLAIM}}]\n";

    #[rstest]
    #[case("jobs-pvc", "", "jobs-pvc")]
    #[case("redis-data", "", "redis-data")]
    #[case("data", "", "jobs-data")]
    #[case("tables-postgres-0", "", "jobs-data")]
    #[case("redis-backups", "", "jobs-data")]
    #[case("redis-data, labels: {app: postgres}", "", "jobs-data")]
    #[case("redis-data", &format!("---\n{}", POD.replace("jobs", "cache")), "jobs-data")]
    #[case("jobs-data", WORKFLOW, "jobs-redis-data")]
    #[case("store", MOUNT, "store")]
    #[case("backups", MOUNT, "jobs-data")]
    #[case("uploads", &format!("{MOUNT}{WORKFLOW}"), "jobs-data")]
    fn redis_gets_a_new_claim_unless_one_is_meant_for_it(
        #[case] claim: &str,
        #[case] more: &str,
        #[case] expected: &str,
    ) {
        let yaml = format!(
            "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: \
             CLAIM}}\n---\n{POD}{more}\n"
        )
        .replace("CLAIM", claim);
        let parse = |yaml: &str| ManifestSet::parse(yaml, "a.yaml").expect("a set");
        let finding = Finding {
            id: "data-on-no-volume".into(),
            ..failed_start("Pod default/jobs".into(), String::new(), None)
        };
        let edits = repairs::edits(&parse(&yaml), &Usage::default(), &finding).expect("a repair");
        let volume = Roles::of(&parse(&Edit::apply(&yaml, &edits).expect("edits that fit")))
            .redis
            .remove(0)
            .data
            .volume;
        assert!(
            matches!(&volume, Volume::Claim { name, object: Some(_) } if name == expected),
            "{volume:?}"
        );
    }
}
