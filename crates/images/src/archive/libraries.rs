//! Finds out what a program of this machine needs in order to run in an image: an interpreter, or
//! the loader and libraries that `ldd` lists.

use super::{ArchiveError, elf::Elf};
use std::{
    ffi::OsStr,
    fs::File,
    io::Read,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    process::Command,
};

/// Libraries that glibc loads at run time to look up users and hosts. Since version 2.34 they are
/// built in.
const NAME_SERVICE_LIBRARIES: [&str; 3] =
    ["libnss_files.so.2", "libnss_dns.so.2", "libresolv.so.2"];

/// The number of bytes to read from a file in order to recognize its kind.
const HEAD_LENGTH: u64 = 256;
const ELF_MAGIC: &[u8] = b"\x7fELF";

/// The kind of a program, with the files that it needs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ProgramKind {
    /// A statically linked program, which needs nothing.
    Static,
    /// A dynamically linked program.
    Dynamic(Libraries),
    /// A script, with the interpreter that its first line names.
    Script(PathBuf),
}

/// A program's loader and libraries.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Libraries {
    /// Their paths, which are the same on this machine and in the image.
    pub(super) files: Vec<PathBuf>,
    /// Links as (link, target). On this machine, the loader finds some libraries only through
    /// the machine's own settings. In the image, these links lead it to them.
    pub(super) links: Vec<(PathBuf, PathBuf)>,
}

/// Finds out what kind of program a file is, and what it needs.
///
/// # Errors
/// If the file is not a program, or if a library is missing.
pub(super) fn inspect_program(program: &Path) -> Result<ProgramKind, ArchiveError> {
    let unreadable = |cause| ArchiveError::Unreadable { path: program.to_path_buf(), cause };
    let unusable = |reason: String| ArchiveError::Unusable { path: program.to_path_buf(), reason };

    let file = File::open(program).map_err(unreadable)?;
    let mut head = Vec::new();
    (&file).take(HEAD_LENGTH).read_to_end(&mut head).map_err(unreadable)?;

    if let Some(interpreter) = shebang_interpreter(&head) {
        return Ok(ProgramKind::Script(interpreter));
    }
    if !head.starts_with(ELF_MAGIC) {
        return Err(unusable("it is neither an executable file nor a script".into()));
    }
    if Elf::read(&file).is_some_and(|elf| !elf.has_loader) {
        return Ok(ProgramKind::Static);
    }

    let mut libraries = run_ldd(program).map_err(unusable)?;
    libraries.add_name_service_libraries();
    Ok(ProgramKind::Dynamic(libraries))
}

/// Returns the program that follows `#!` at the start of a file; `None` if it is not a script.
fn shebang_interpreter(head: &[u8]) -> Option<PathBuf> {
    let rest = head.strip_prefix(b"#!")?;
    let first_line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default().trim_ascii();
    let interpreter = first_line.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    Some(PathBuf::from(OsStr::from_bytes(interpreter)))
}

/// Asks `ldd` for a program's libraries. The error says why the program cannot be used.
fn run_ldd(program: &Path) -> Result<Libraries, String> {
    let output = Command::new("ldd").arg(program).env("LC_ALL", "C").output().map_err(|error| {
        format!("its libraries are not known, since ldd (of the C library) does not start: {error}")
    })?;
    let stdout = String::from_utf8_lossy(&output.stdout);

    if !output.status.success() {
        let message = if output.stderr.trim_ascii().is_empty() {
            stdout
        } else {
            String::from_utf8_lossy(&output.stderr)
        };
        return Err(format!("its libraries are not known: ldd says: {}", message.trim()));
    }

    parse_ldd_output(&stdout).map_err(|library| {
        format!(
            "it needs {library}, which this machine does not have (ldd {} says where it looks)",
            program.display()
        )
    })
}

/// Parses the list of libraries that `ldd` prints. The error is the name of a library that it did
/// not find.
fn parse_ldd_output(text: &str) -> Result<Libraries, String> {
    let mut libraries = Libraries::default();
    // The libraries that the loader has to search for, because the program gives only their name.
    let mut searched: Vec<(&str, &Path)> = Vec::new();

    for line in text.lines() {
        let (name, path) = parse_ldd_line(line);
        if path.starts_with("not found") {
            return Err(name.to_owned());
        }
        // A library without a path is provided by the kernel.
        if !path.starts_with('/') {
            continue;
        }

        libraries.files.push(path.into());
        if !name.starts_with('/') {
            searched.push((name, Path::new(path)));
        } else if name != path {
            libraries.links.push((name.into(), path.into()));
        }
    }

    // The loader always searches the folder of the C library, so link the others into it.
    let libc = searched.iter().find(|(name, _)| name.starts_with("libc."));
    if let Some(libc_folder) = libc.and_then(|(_, path)| path.parent()) {
        for &(name, path) in &searched {
            let link = libc_folder.join(name);
            if link != path {
                libraries.links.push((link, path.to_path_buf()));
            }
        }
    }
    Ok(libraries)
}

/// Splits `NAME => PATH (0xADDRESS)` into name and path. Without `=>`, both are the same.
fn parse_ldd_line(line: &str) -> (&str, &str) {
    let line = line.trim();
    let without_address = line.rsplit_once(" (0x").map_or(line, |(start, _)| start);
    match without_address.split_once("=>") {
        Some((name, path)) => (name.trim(), path.trim()),
        None => (without_address, without_address),
    }
}

impl Libraries {
    /// Adds those of the [`NAME_SERVICE_LIBRARIES`] that exist. `ldd` does not list them.
    fn add_name_service_libraries(&mut self) {
        let glibc = self.files.iter().find(|path| path.ends_with("libc.so.6"));
        let Some(glibc_folder) = glibc.and_then(|path| path.parent()) else { return };

        let additional: Vec<PathBuf> = NAME_SERVICE_LIBRARIES
            .iter()
            .map(|name| glibc_folder.join(name))
            .filter(|path| path.is_file() && !self.files.contains(path))
            .collect();
        self.files.extend(additional);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::debian(
        "\tlinux-vdso.so.1 (0x00007ff)\n\tlibssl.so.3 => /lib/x86_64-linux-gnu/libssl.so.3 (0x00007f)\n\
         \tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f)\n\t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n",
        &["/lib/x86_64-linux-gnu/libssl.so.3", "/lib/x86_64-linux-gnu/libc.so.6", "/lib64/ld-linux-x86-64.so.2"],
        &[]
    )]
    #[case::a_library_elsewhere(
        "\tlibx.so.1 => /opt/x/lib/libx.so.1.2 (0x0)\n\tlibc.so.6 => /lib64/libc.so.6 (0x0)\n\t/lib64/ld-linux-x86-64.so.2 (0x0)\n",
        &["/opt/x/lib/libx.so.1.2", "/lib64/libc.so.6", "/lib64/ld-linux-x86-64.so.2"],
        &[("/lib64/libx.so.1", "/opt/x/lib/libx.so.1.2")]
    )]
    #[case::a_loader_elsewhere(
        "\tlibc.so.6 => /nix/c/lib/libc.so.6 (0x0)\n\t/lib64/ld-linux-x86-64.so.2 => /nix/c/lib64/ld-linux-x86-64.so.2 (0x0)\n",
        &["/nix/c/lib/libc.so.6", "/nix/c/lib64/ld-linux-x86-64.so.2"],
        &[("/lib64/ld-linux-x86-64.so.2", "/nix/c/lib64/ld-linux-x86-64.so.2")]
    )]
    #[case::musl(
        "\t/lib/ld-musl-x86_64.so.1 (0x7f)\n\tlibc.musl-x86_64.so.1 => /lib/ld-musl-x86_64.so.1 (0x7f)\n",
        &["/lib/ld-musl-x86_64.so.1", "/lib/ld-musl-x86_64.so.1"],
        &[("/lib/libc.musl-x86_64.so.1", "/lib/ld-musl-x86_64.so.1")]
    )]
    fn libraries_are_where_ldd_says(
        #[case] text: &str,
        #[case] files: &[&str],
        #[case] links: &[(&str, &str)],
    ) {
        let links = links.iter().map(|(from, to)| (from.into(), to.into())).collect();
        assert_eq!(
            parse_ldd_output(text),
            Ok(Libraries { files: files.iter().map(PathBuf::from).collect(), links })
        );
    }

    #[test]
    fn a_missing_library_is_named() {
        assert_eq!(
            parse_ldd_output("\tlibgone.so.1 => not found\n\tlibc.so.6 => /lib/libc.so.6 (0x0)\n"),
            Err("libgone.so.1".to_owned())
        );
    }

    #[rstest]
    #[case("#!/bin/sh\nexec true\n", "/bin/sh")]
    #[case("#! /usr/bin/env python3\n", "/usr/bin/env")]
    fn a_script_names_what_runs_it(#[case] content: &str, #[case] interpreter: &str) {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), content).expect("written");
        assert_eq!(
            inspect_program(file.path()).expect("a script"),
            ProgramKind::Script(interpreter.into())
        );
    }

    #[test]
    fn what_is_no_program_is_reported_with_its_path() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), "hello").expect("written");
        let error = inspect_program(file.path()).expect_err("no program").to_string();
        assert!(
            error.contains(&file.path().display().to_string()) && error.contains("neither"),
            "{error}"
        );
    }
}
