//! Images that `docker build` makes, and that no registry has.

use crate::official;
use redis_conformance_testing::Finish as _;
use std::{fs, path::Path, process::Command};

/// An image of Docker, which is removed when this is dropped.
pub(crate) struct Built(pub(crate) String);

impl Built {
    /// Builds an image from a Dockerfile and the files in `folder`. No registry answers at the
    /// address in its name.
    pub(crate) fn new(name: &str, dockerfile: &str, folder: &Path) -> Self {
        let image = format!("127.0.0.1:1/shop/{name}:latest");
        fs::write(folder.join("Dockerfile"), dockerfile).expect("written");
        let output = Command::new("docker").args(["build", "--tag", &image]).arg(folder).finish();
        assert_eq!(output.code, Some(0), "docker build: {}", output.stderr);
        Self(image)
    }

    /// A Redis without labels, with further instructions.
    pub(crate) fn redis(name: &str, instructions: &str) -> Self {
        let (folder, (config, layer)) = (tempfile::tempdir().expect("a folder"), official::redis());
        fs::write(folder.path().join("root.tar"), layer).expect("written");
        let (entrypoint, command) = (&config["config"]["Entrypoint"], &config["config"]["Cmd"]);
        let dockerfile = format!(
            "FROM scratch\nADD root.tar /\nWORKDIR /data\nENTRYPOINT {entrypoint}\nCMD {command}\n{instructions}\n"
        );
        Self::new(name, &dockerfile, folder.path())
    }

    /// Builds a Redis and an application with its own label, and writes the manifests of `workers`
    /// with these images to `file`.
    pub(crate) fn workers(file: &Path) -> [Self; 2] {
        let (redis, worker) =
            (Self::redis("redis", ""), Self::redis("worker", "LABEL team=shop\nUSER 1000"));
        let manifests = include_str!("../../fixtures/workers/shell/all.yaml");
        fs::write(
            file,
            manifests.replacen("redis:7-alpine", &redis.0, 1).replace("redis:7-alpine", &worker.0),
        )
        .expect("written");
        [redis, worker]
    }
}

impl Drop for Built {
    fn drop(&mut self) {
        if !Command::new("docker")
            .args(["image", "rm", &self.0])
            .output()
            .is_ok_and(|output| output.status.success())
        {
            eprintln!("the image stays; remove it with: docker image rm {}", self.0);
        }
    }
}
