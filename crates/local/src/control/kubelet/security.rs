//! Determines the user, groups and capabilities of a container's process, for the kubelet of the
//! local target. They come from the security contexts of the container and its pod, and from the
//! image.

use super::super::json::{list, number, strings, text};
use serde_json::Value;

/// The UID, the GID and the supplementary groups, in the form that the container runtime takes.
pub(super) type ProcessUser = (u32, u32, Vec<u32>);

/// The user settings of an image.
pub(super) struct ImageUsers<'a> {
    /// The default UID and GID.
    pub(super) default_ids: (u32, u32),
    /// The default user's name, if the image gives a name instead of a number. The kubelet cannot
    /// verify that such a user is not root.
    pub(super) name: Option<&'a str>,
    /// Looks up the primary group of a UID in the image's `/etc/passwd`.
    pub(super) group_of: &'a dyn Fn(u32) -> Option<u32>,
}

/// Returns the user that a container runs as. The error is the kubelet's reason not to create the
/// container.
pub(super) fn process_user(
    pod: &Value,
    container: &Value,
    image: &ImageUsers<'_>,
) -> Result<ProcessUser, String> {
    let run_as_user = configured_id(pod, container, "runAsUser");
    if must_run_as_non_root(pod, container) {
        verify_non_root(pod, container, run_as_user, image)?;
    }

    let (image_uid, image_gid) = image.default_ids;
    let uid = run_as_user.unwrap_or(image_uid);
    let gid = match (configured_id(pod, container, "runAsGroup"), run_as_user) {
        (Some(run_as_group), _) => run_as_group,
        // Container runtimes use the group that the image lists for the user.
        (None, Some(uid)) => (image.group_of)(uid).unwrap_or(0),
        (None, None) => image_gid,
    };
    Ok((uid, gid, supplementary_groups(pod)))
}

/// Reads an ID from the security context of the container, or else from that of the pod.
fn configured_id(pod: &Value, container: &Value, field: &str) -> Option<u32> {
    let pointer = format!("/securityContext/{field}");
    let id = number(container, &pointer).or_else(|| number(&pod["spec"], &pointer))?;
    u32::try_from(id).ok()
}

fn must_run_as_non_root(pod: &Value, container: &Value) -> bool {
    let container_setting = container["securityContext"].get("runAsNonRoot");
    let pod_setting = pod["spec"]["securityContext"].get("runAsNonRoot");
    container_setting.or(pod_setting) == Some(&Value::Bool(true))
}

/// Fails with the kubelet's message if the container would, or might, run as root.
fn verify_non_root(
    pod: &Value,
    container: &Value,
    run_as_user: Option<u32>,
    image: &ImageUsers<'_>,
) -> Result<(), String> {
    let description = describe_container(pod, container);
    let (image_uid, _image_gid) = image.default_ids;
    match (run_as_user, image.name) {
        (Some(0), _) => Err(format!("container's runAsUser breaks non-root policy {description}")),
        (None, Some(name)) => Err(format!(
            "container has runAsNonRoot and image has non-numeric user ({name}), cannot verify \
             user is non-root {description}"
        )),
        (None, None) if image_uid == 0 => {
            Err(format!("container has runAsNonRoot and image will run as root {description}"))
        }
        _ => Ok(()),
    }
}

/// Names a container and its pod as the kubelet does in messages.
fn describe_container(pod: &Value, container: &Value) -> String {
    let pod_name = format!(
        "{}_{}({})",
        text(pod, "/metadata/name"),
        text(pod, "/metadata/namespace"),
        text(pod, "/metadata/uid")
    );
    format!("(pod: {pod_name:?}, container: {})", text(container, "/name"))
}

/// Returns the pod's `supplementalGroups` and its `fsGroup`, sorted and without duplicates.
fn supplementary_groups(pod: &Value) -> Vec<u32> {
    let mut groups: Vec<u32> = list(&pod["spec"], "/securityContext/supplementalGroups")
        .iter()
        .filter_map(|group| u32::try_from(group.as_i64()?).ok())
        .collect();
    groups.extend(fs_group(pod));
    groups.sort_unstable();
    groups.dedup();
    groups
}

pub(super) fn fs_group(pod: &Value) -> Option<u32> {
    number(pod, "/spec/securityContext/fsGroup").and_then(|group| u32::try_from(group).ok())
}

/// Returns the dropped and the added capabilities, in the form that the container runtime takes.
pub(super) fn capabilities(container: &Value) -> (Vec<String>, Vec<String>) {
    let pointer = "/securityContext/capabilities";
    let dropped = strings(container, &format!("{pointer}/drop"));
    let added = strings(container, &format!("{pointer}/add"));
    (dropped, added)
}

/// Looks up the primary group of a UID in the text of an `/etc/passwd` file.
pub(super) fn group_of(passwd: &str, uid: u32) -> Option<u32> {
    for line in passwd.lines() {
        let fields: Vec<&str> = line.split(':').collect();
        if let [_name, _password, listed_uid, listed_gid, ..] = fields.as_slice()
            && listed_uid.parse::<u32>() == Ok(uid)
            && let Ok(gid) = listed_gid.parse()
        {
            return Some(gid);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    const PASSWD: &str = "root:x:0:0::/root:/bin/sh\nredis:x:999:1000::/:/bin/sh\n";

    #[rstest]
    #[case::images(json!({}), json!({}), Ok((0, 0, vec![])))]
    #[case::pods(json!({ "runAsUser": 999 }), json!({}), Ok((999, 1000, vec![])))]
    #[case::containers_own(json!({ "runAsUser": 999, "runAsGroup": 5 }), json!({ "runAsUser": 1001 }), Ok((1001, 5, vec![])))]
    #[case::unknown_to_the_image(json!({ "runAsUser": 1001 }), json!({}), Ok((1001, 0, vec![])))]
    #[case::groups(json!({ "fsGroup": 999, "supplementalGroups": [7, 999] }), json!({}), Ok((0, 0, vec![7, 999])))]
    #[case::root_image(json!({ "runAsNonRoot": true }), json!({}), Err("container has runAsNonRoot and image will run as root (pod: \"p_n(1)\", container: c)".to_owned()))]
    #[case::root_asked(json!({ "runAsNonRoot": true }), json!({ "runAsUser": 0 }), Err("container's runAsUser breaks non-root policy (pod: \"p_n(1)\", container: c)".to_owned()))]
    #[case::allowed_again(json!({ "runAsNonRoot": true }), json!({ "runAsNonRoot": false }), Ok((0, 0, vec![])))]
    fn the_nearer_context_wins(
        #[case] of_pod: Value,
        #[case] own: Value,
        #[case] expected: Result<ProcessUser, String>,
    ) {
        let pod = json!({ "metadata": { "name": "p", "namespace": "n", "uid": "1" }, "spec": { "securityContext": of_pod } });
        let image =
            ImageUsers { default_ids: (0, 0), name: None, group_of: &|uid| group_of(PASSWD, uid) };
        assert_eq!(
            process_user(&pod, &json!({ "name": "c", "securityContext": own }), &image),
            expected
        );
    }

    #[test]
    fn who_has_a_name_only_may_be_root() {
        let image =
            ImageUsers { default_ids: (999, 999), name: Some("redis"), group_of: &|_| None };
        let container =
            |non_root| json!({ "name": "c", "securityContext": { "runAsNonRoot": non_root } });
        assert_eq!(process_user(&json!({}), &container(false), &image), Ok((999, 999, vec![])));
        let refused = process_user(&json!({}), &container(true), &image).expect_err("refused");
        assert!(
            refused.starts_with(
                "container has runAsNonRoot and image has non-numeric user (redis), cannot verify \
                 user is non-root"
            ),
            "{refused}"
        );
    }
}
