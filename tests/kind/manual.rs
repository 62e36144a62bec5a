//! The examples of the manual that need a cluster.

use crate::{
    cluster::Cluster, examples::try_page, existing::images_are_there, operator::write_repository,
    refusals::set,
};
use redis_conformance_images::CLIENT_IMAGE;
use std::{convert::identity, path::Path, process::Command};

fn assert_page(page: &str, folder: &Path, like: Option<&Command>) {
    let wrong = try_page(Path::new(page), folder, like);
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

pub(crate) fn on_kind() {
    let folder = tempfile::tempdir().expect("a folder");
    assert_page("docs/targets/kind.md", folder.path(), None);
}

pub(crate) fn with_an_operator() {
    let folder = tempfile::tempdir().expect("a folder");
    write_repository(folder.path(), "none", "none");
    assert_page("docs/targets/operators.md", folder.path(), None);
}

pub(crate) fn on_an_existing_cluster(cluster: &Cluster) {
    images_are_there(cluster);
    set(cluster, "manual/k8s", identity);
    let mut program = cluster.program(&[]);
    program
        .env("KUBECONFIG", cluster.kubeconfig())
        .env("CONTEXT", format!("kind-{}", cluster.name))
        .env("IMAGE", CLIENT_IMAGE);
    assert_page("docs/targets/cluster.md", &cluster.folder.path().join("manual"), Some(&program));
    assert_eq!(cluster.left(), "");
}
