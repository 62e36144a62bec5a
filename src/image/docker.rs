//! Images that Docker on this machine has, such as those that were built here. Docker's own program is asked, because it knows where Docker is.

use super::{ImageError, Store, digest::Digest, reference::Reference};
use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

/// The label of images that were made from programs of this machine, to stand for the one that it names.
pub const STANDS_FOR: &str = "redis-conformance.io/stands-for";

/// The program that talks to Docker.
#[derive(Clone, Debug)]
pub struct Docker(PathBuf);

/// Docker gives no answer, in its own words.
pub(super) struct Silent(pub(super) String);

impl Docker {
    /// Docker as this program reaches it.
    #[must_use]
    pub fn by(program: PathBuf) -> Self {
        Self(program)
    }

    /// Docker's number for the image, if it has it.
    fn number(&self, reference: &Reference) -> Result<Option<Digest>, Silent> {
        let format = format!("{{{{.Id}}}} {{{{with .Config}}}}{{{{index .Labels \"{STANDS_FOR}\"}}}}{{{{end}}}}");
        let asked =
            Command::new(&self.0).args(["image", "inspect", "--format", &format, &reference.to_string()]).stdin(Stdio::null()).output();
        let asked = asked.map_err(|error| Silent(error.to_string()))?;
        let (said, problem) = (String::from_utf8_lossy(&asked.stdout), String::from_utf8_lossy(&asked.stderr));
        match said.split_whitespace().collect::<Vec<_>>()[..] {
            [number] if asked.status.success() => Ok(Digest::parse(number)),
            // What only stands for an image is not that image.
            [_, _] if asked.status.success() => Ok(None),
            _ if problem.to_lowercase().contains("no such image") => Ok(None),
            _ => Err(Silent(problem.trim().to_owned())),
        }
    }
}

impl Store {
    /// Takes the image from Docker into the cache, unless it is there already. Says whether Docker has it; `None` if Docker gives no answer.
    ///
    /// # Errors
    /// [`ImageError`] when Docker has it, but it cannot be used.
    pub fn take_from(&self, docker: &Docker, reference: &str) -> Result<Option<bool>, ImageError> {
        let reference = Reference::parse(reference)?;
        // What Docker saves by its digest has no name, and registries have it.
        if reference.digest.is_some() {
            return Ok(Some(false));
        }
        let number = match docker.number(&reference) {
            Ok(Some(number)) => number,
            Ok(None) => return Ok(Some(false)),
            Err(Silent(reason)) => {
                tracing::debug!(reason, "Docker is not asked for images");
                return Ok(None);
            }
        };
        let file = self.record_file(&reference.to_string());
        if self.record(&file).is_some_and(|record| record.is_saved && record.digest == number) {
            return Ok(Some(true));
        }
        let refused = |reason: String| ImageError::Docker { reference: reference.to_string(), reason };
        let mut saving = Command::new(&docker.0)
            .args(["image", "save", &reference.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| refused(error.to_string()))?;
        let loaded = saving.stdout.take().map(|archive| self.load(archive));
        let ended = saving.wait_with_output().map_err(|error| refused(error.to_string()))?;
        match loaded {
            // Its registry may have another for this machine.
            Some(Err(ImageError::Platform { .. })) => return Ok(Some(false)),
            // Where Docker stopped, its words say why there is no whole archive.
            Some(Err(error)) if ended.status.success() || !matches!(error, ImageError::Archive { .. }) => return Err(error),
            _ if !ended.status.success() => return Err(refused(String::from_utf8_lossy(&ended.stderr).trim().to_owned())),
            _ => {}
        }
        let unusable = |cause| ImageError::writing(&reference, &self.directory, cause);
        let record = self.record(&file).ok_or_else(|| refused("its archive does not name it".to_owned()))?;
        self.write_record(&file, &super::store::Record { digest: number, ..record }).map_err(unusable)?;
        Ok(Some(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::{Pull, Registries, saved::tests::saved};
    use std::{fs, path::Path};

    /// A program that answers as Docker's does, from the files beside it.
    fn docker(folder: &Path) -> Docker {
        let program = folder.join("docker");
        let script = r#"#!/bin/sh
cd "$(dirname "$0")" && echo "$2" >>asked
case $2 in
inspect) cat number || { echo "Error response from daemon: No such image: x" >&2; exit 1; } ;;
save) cat archive ;;
esac
"#;
        crate::write_script(&program, script);
        Docker::by(program)
    }

    #[test]
    fn an_image_that_was_built_again_is_taken_again_and_else_it_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let (store, docker) = (Store::open(&folder.path().join("cache")).unwrap(), docker(folder.path()));
        let content = || {
            let image = store.image("shop/redis:dev", Pull::Never, &Registries::default(), &|_| ()).unwrap();
            fs::read_to_string(image.tree.join("file")).unwrap()
        };
        assert_eq!(store.take_from(&docker, "shop/redis:dev").unwrap(), Some(false));
        for text in ["one", "two"] {
            fs::write(folder.path().join("archive"), saved("shop/redis:dev", text)).unwrap();
            fs::write(folder.path().join("number"), format!("{} \n", Digest::of(text.as_bytes()))).unwrap();
            for _ in 0..2 {
                assert_eq!(store.take_from(&docker, "shop/redis:dev").unwrap(), Some(true));
                assert_eq!(content(), text);
            }
        }
        let asked = fs::read_to_string(folder.path().join("asked")).unwrap();
        assert_eq!(asked.lines().collect::<Vec<_>>(), ["inspect", "inspect", "save", "inspect", "inspect", "save", "inspect"]);
    }

    #[test]
    fn what_only_stands_for_an_image_is_not_taken() {
        let folder = tempfile::tempdir().unwrap();
        let (store, docker) = (Store::open(&folder.path().join("cache")).unwrap(), docker(folder.path()));
        fs::write(folder.path().join("number"), format!("{} redis:7\n", Digest::of(b""))).unwrap();
        assert_eq!(store.take_from(&docker, "redis:7").unwrap(), Some(false));
    }

    #[test]
    fn a_docker_that_gives_no_answer_is_no_error() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("cache")).unwrap();
        assert_eq!(store.take_from(&Docker::by("/nowhere/docker".into()), "redis:7").unwrap(), None);
    }
}
