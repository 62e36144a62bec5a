//! The scratch folder outside a node, as on a cluster: for an ordinary user, and without mounts.

use super::Lab;
use crate::executable;
use redis_conformance_manifest::LoadOptions;
use redis_conformance_runbook::{Document, Runbook, RunbookOutput, Scratch, ToolScope};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

/// Plays a launcher on a machine that allows no mounts.
const WITHOUT_MOUNTS: &str = "false";

/// Writes a repository with a large folder and a link to a folder beside it, and a launcher that
/// runs as an ordinary user.
fn lab() -> Lab {
    let lab = Lab::new();
    let script = r#"mkdir -p shop/target/debug disk; touch shop/target/debug/{1..2500}
        echo real >disk/dump.rdb; ln -s ../disk shop/backups
        printf '#!/bin/sh\nexec unshare --map-user 54321 --map-group 54321 bash -c %q %q "$@"\n' \
            'exec -a redis-conformance-launcher "$0" "$@"' "$0" >as-user; chmod +x as-user"#;
    let mut bash = Command::new("bash");
    bash.args(["-ec", script, executable::PATH]).current_dir(lab.path());
    assert!(bash.status().expect("bash").success());
    lab
}

async fn run(lab: &Lab, launcher: PathBuf, script: &str) -> (RunbookOutput, Arc<Scratch>) {
    let root = lab.path().join("shop").canonicalize().expect("the repository");
    let scratch = Arc::new(Scratch::create(launcher, vec![root.clone()], &root).expect("a copy"));
    let scope = ToolScope {
        options: LoadOptions::for_library(),
        manifests: Arc::default(),
        not_started: BTreeSet::new(),
        is_on_this_machine: false,
        variables: BTreeMap::new(),
        scratch: Some(Arc::clone(&scratch)),
    };
    let runbook = Runbook::new(scratch.temp_dir(), scope).expect("a runner");
    let text = format!("# Test\n\n```bash\n{script}\n```\n");
    let block = Document::parse(&text, Path::new("test.md")).blocks.remove(0);
    let variables = BTreeMap::from([("LAB".to_owned(), lab.path().display().to_string())]);

    let limit = Duration::from_secs(60);
    let output = runbook
        .with_program(executable::PATH)
        .run(&block, lab.fake.clone(), &scratch.copy_of(&root), &variables, limit)
        .await;
    assert_eq!(fs::read_to_string(lab.path().join("disk/dump.rdb")).expect("kept"), "real\n");
    assert!(root.join("target/debug/1").exists());
    (output.expect("it runs"), scratch)
}

#[tokio::test]
async fn the_machine_is_read_only_to_an_ordinary_user() {
    let lab = lab();
    let script = "id -u; rm backups/dump.rdb; touch ~/a; rm $LAB/disk/dump.rdb target/debug/1";
    let (output, _scratch) = run(&lab, lab.path().join("as-user"), script).await;
    assert_eq!(output.stdout, "54321\n", "{}", output.stderr);
    assert_eq!(output.stderr.matches("Read-only file system").count(), 2, "{}", output.stderr);
}

#[tokio::test]
async fn without_mounts_no_link_leads_out_of_the_copy() {
    let lab = lab();
    let script = "rm backups/dump.rdb; rm target/debug/1";
    let (output, scratch) = run(&lab, WITHOUT_MOUNTS.into(), script).await;
    assert_eq!(scratch.left_out_path_in(&output.stderr), Some(Path::new("target/debug")));
}

#[tokio::test]
async fn without_mounts_kubectl_still_writes_no_file_of_the_repository() {
    let lab = lab();
    let script = "kubectl cp -c redis aikernel/redis-0:$LAB/disk/dump.rdb $LAB/shop/dump.rdb";
    let (output, _scratch) = run(&lab, WITHOUT_MOUNTS.into(), script).await;
    assert!(output.trouble().is_some() && !lab.path().join("shop/dump.rdb").exists());
}

#[tokio::test]
async fn the_scratch_folder_is_removed() {
    let lab = lab();
    let script = "mkdir -p ~/a/b; chmod 500 ~/a; echo $HOME";
    let (output, scratch) = run(&lab, executable::PATH.into(), script).await;
    let home = Path::new(output.stdout.trim());
    assert!(home.join("a/b").exists(), "{}", output.stderr);

    // The task that served the block's tools lets go of the folder when the runtime polls it.
    while Arc::strong_count(&scratch) > 1 {
        tokio::task::yield_now().await;
    }
    drop(scratch);
    assert!(!home.parent().expect("the scratch folder").exists());
}
