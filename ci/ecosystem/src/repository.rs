//! A repository at a commit, and its checkout.

use anyhow::{Context as _, Result, bail, ensure};
use std::{
    fmt, fs,
    path::{Path, PathBuf},
    process::Command,
};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Repository {
    /// `OWNER/NAME` on GitHub.
    pub(crate) name: String,
    commit: String,
}

impl Repository {
    pub(crate) fn parse(columns: &[&str]) -> Result<Self> {
        let &[name, commit, _contents] = columns else {
            bail!("write OWNER/NAME, a commit and the contents, separated by tabs")
        };
        Self::new(name, commit)
    }

    pub(crate) fn new(name: &str, commit: &str) -> Result<Self> {
        ensure!(
            name.split('/').map(|part| part.trim_matches('.').is_empty()).eq([false; 2]),
            "write {name} as OWNER/NAME"
        );
        ensure!(
            commit.len() == 40 && commit.bytes().all(|byte| byte.is_ascii_hexdigit()),
            "write all 40 digits of the commit {commit}"
        );
        Ok(Self { name: name.into(), commit: commit.into() })
    }

    /// Its folder below `checkouts`. An existing checkout is never changed.
    pub(crate) fn checkout(&self, checkouts: &Path) -> Result<PathBuf> {
        self.checkout_from(&self.url(), checkouts)
    }

    /// A new clone below `scratch`. It comes from the checkout if that has the commit and its
    /// parent.
    pub(crate) fn clone_with_parent(&self, checkouts: &Path, scratch: &Path) -> Result<PathBuf> {
        let checkout = std::path::absolute(checkouts.join(&self.name))?;
        let has_parent = git(&checkout, &["cat-file", "-e", &format!("{}^", self.commit)]).is_ok();
        self.checkout_from(
            &if has_parent { checkout.display().to_string() } else { self.url() },
            scratch,
        )
    }

    fn url(&self) -> String {
        format!("https://github.com/{}", self.name)
    }

    fn checkout_from(&self, url: &str, checkouts: &Path) -> Result<PathBuf> {
        let folder = checkouts.join(&self.name);
        if !folder.exists() {
            self.clone_to(url, &folder)
                .with_context(|| format!("it cannot be cloned to {}", folder.display()))?;
        }
        let head = git(&folder, &["rev-parse", "HEAD"])?;
        ensure!(
            head == self.commit,
            "{} is at {head}; check out {}, or remove the folder",
            folder.display(),
            self.commit
        );
        Ok(folder)
    }

    /// The folder appears only when it is complete.
    fn clone_to(&self, url: &str, folder: &Path) -> Result<()> {
        let owner = folder.with_file_name("");
        fs::create_dir_all(&owner)?;
        let scratch = tempfile::tempdir_in(&owner)?;
        git(scratch.path(), &["init", "clone"])?;
        let clone = scratch.path().join("clone");
        git(&clone, &["remote", "add", "origin", url])?;
        git(&clone, &["fetch", "--depth=2", "origin", &self.commit])?;
        git(&clone, &["checkout", "--detach", &self.commit])?;
        Ok(fs::rename(clone, folder)?)
    }
}

impl fmt::Display for Repository {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}\t{}", self.name, self.commit)
    }
}

fn git(folder: &Path, arguments: &[&str]) -> Result<String> {
    let variables = [("GIT_TERMINAL_PROMPT", "0"), ("GIT_LFS_SKIP_SMUDGE", "1")];
    let output = Command::new("git")
        .arg("-C")
        .arg(folder)
        .args(arguments)
        .envs(variables)
        .output()
        .context("git does not start")?;
    ensure!(
        output.status.success(),
        "git {}: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(origin: &Path) -> Result<Repository> {
        git(
            origin,
            &[
                "-c",
                "user.name=a",
                "-c",
                "user.email=a@example.com",
                "commit",
                "--no-gpg-sign",
                "--allow-empty",
                "-m",
                "a",
            ],
        )?;
        Repository::parse(&["team/shop", &git(origin, &["rev-parse", "HEAD"])?, "Compose"])
    }

    #[test]
    fn the_listed_commit_is_cloned_once_and_no_other_is_accepted() -> Result<()> {
        let (origin, checkouts) = (tempfile::tempdir()?, tempfile::tempdir()?);
        git(origin.path(), &["init"])?;
        let (old, new) = (commit(origin.path())?, commit(origin.path())?);
        let url = format!("file://{}", origin.path().display());
        let missing = format!("{url}/missing");
        assert!(old.checkout_from(&missing, checkouts.path()).is_err());
        assert_eq!(
            old.checkout_from(&url, checkouts.path())?,
            old.checkout_from(&missing, checkouts.path())?
        );
        assert!(
            new.checkout_from(&url, checkouts.path())
                .unwrap_err()
                .to_string()
                .contains(&format!("is at {}", old.commit))
        );
        Ok(())
    }

    #[test]
    fn an_older_commit_comes_with_its_parent_and_the_checkout_stays() -> Result<()> {
        let (checkouts, scratch) = (tempfile::tempdir()?, tempfile::tempdir()?);
        git(checkouts.path(), &["init", "team/shop"])?;
        let checkout = checkouts.path().join("team/shop");
        let (parent, change, newest) = (commit(&checkout)?, commit(&checkout)?, commit(&checkout)?);
        let clone = change.clone_with_parent(checkouts.path(), scratch.path())?;
        assert_eq!(git(&clone, &["rev-parse", "HEAD^"])?, parent.commit);
        assert_eq!(git(&checkout, &["rev-parse", "HEAD"])?, newest.commit);
        Ok(())
    }

    #[test]
    fn a_branch_or_a_path_is_refused() {
        assert!(Repository::parse(&["team/shop", "main", "Compose"]).is_err());
        assert!(Repository::parse(&["../shop", &"a".repeat(40), "Compose"]).is_err());
    }
}
