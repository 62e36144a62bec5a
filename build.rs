//! Puts `features/` and `k8s/` into the program, so that an installed one knows its systems
//! anywhere, and lets it start quickly.

#[path = "src/cli/init/origin.rs"]
mod origin;

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

fn main() -> io::Result<()> {
    // Every command in a pod starts it anew. Bound to fixed addresses it has none to adjust first:
    // there are a quarter of a million.
    if env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
        println!("cargo::rustc-link-arg-tests=-no-pie");
    }
    let root = PathBuf::from(
        env::var_os("CARGO_MANIFEST_DIR")
            .ok_or_else(|| io::Error::other("cargo names no CARGO_MANIFEST_DIR"))?,
    );
    let out = PathBuf::from(
        env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("cargo names no OUT_DIR"))?,
    );
    println!("cargo::rustc-env=REDIS_CONFORMANCE_BUILD={}", digest(&root)?);
    println!(
        "cargo::rustc-env=REDIS_CONFORMANCE_TRIPLE={}",
        env::var("TARGET").map_err(io::Error::other)?
    );
    record_source(&root);
    fs::write(out.join("embedded.rs"), embedded(&root, &["features", "k8s"])?)
}

/// Records the commit and the repository, to which `init` pins its CI job. A commit that changes no
/// input keeps the earlier one, because watching `HEAD` would compile the crate again after each.
fn record_source(root: &Path) {
    // The job is from this page, and runs the script of the pinned commit.
    for name in
        ["docs/changes/ci.md", "ci/bootstrap"].into_iter().filter(|name| root.join(name).is_file())
    {
        println!("cargo::rerun-if-changed={name}");
    }
    if let Some(commit) = git(root, &["rev-parse", "--verify", "HEAD"]) {
        println!("cargo::rustc-env=REDIS_CONFORMANCE_BUILD_COMMIT={commit}");
    }
    if let Some(url) =
        git(root, &["config", "remote.origin.url"]).and_then(|remote| origin::public_url(&remote))
    {
        println!("cargo::rustc-env=REDIS_CONFORMANCE_BUILD_ORIGIN={url}");
    }
}

fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    // A vendored copy must not get the answer of the repository around it.
    let output = Command::new("git")
        .arg("--git-dir")
        .arg(root.join(".git"))
        .args(arguments)
        .output()
        .ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Tells builds apart by their sources. It is FNV-1a, because the hasher of `std` may differ
/// between two compilers.
fn digest(root: &Path) -> io::Result<String> {
    let mut files = inputs(root, &["src", "crates", "features", "k8s"])?;
    for name in ["build.rs", "Cargo.toml", "Cargo.lock", "ci/kind.yaml", "ci/k3d.yaml"] {
        if root.join(name).is_file() {
            println!("cargo::rerun-if-changed={name}");
            files.push(root.join(name));
        }
    }
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for file in files {
        let name = file.strip_prefix(root).map_err(io::Error::other)?.to_string_lossy();
        let is_of_an_editor = name.contains("/.") || name.ends_with(['~', '#']);
        if is_of_an_editor {
            continue;
        }
        for byte in [name.as_bytes(), &fs::read(&file)?, &[]].join(&0) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
    }
    Ok(format!("{:012x}", hash >> 16))
}

/// The name and the content of each file in the folders.
fn embedded(root: &Path, folders: &[&str]) -> io::Result<String> {
    let mut table = String::from("&[\n");
    for file in inputs(root, folders)? {
        let name =
            file.strip_prefix(root).map_err(io::Error::other)?.to_string_lossy().into_owned();
        // By the manifest's folder as the compiler sees it: build products may outlive the checkout
        // that they were made in.
        table.push_str(&format!(
            "    ({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {:?}))),\n",
            format!("/{name}")
        ));
    }
    table.push_str("]\n");
    Ok(table)
}

/// The files in the folders, sorted. A change to them runs this script again.
fn inputs(root: &Path, folders: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for folder in folders {
        // A published package has no `crates/`, and a missing path would run this script every time.
        if root.join(folder).is_dir() {
            println!("cargo::rerun-if-changed={folder}");
            gather(&root.join(folder), &mut files)?;
        }
    }
    files.sort();
    Ok(files)
}

fn gather(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        // Editors leave hidden swap files and locks, which may be binary or lead nowhere.
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        if entry.file_type()?.is_dir() {
            gather(&entry.path(), files)?;
        } else {
            files.push(entry.path());
        }
    }
    Ok(())
}
