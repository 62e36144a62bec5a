//! Resolves the user of a container (the image's `USER`, or the pod's) to numeric ids. Like
//! containerd, it looks names up in the image's own `/etc/passwd` and `/etc/group`. It does not
//! change the identity of any process.

use super::tree::open_beneath;
use nix::{errno::Errno, fcntl::OFlag};
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

const PASSWD_FILE: &str = "/etc/passwd";
const GROUP_FILE: &str = "/etc/group";

/// The number of bytes that are read from each of these files; more than any image needs.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The numeric ids that a container runs with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The user id.
    pub uid: u32,
    /// The id of the primary group.
    pub gid: u32,
    /// The ids of all groups, including the primary one.
    pub groups: Vec<u32>,
}

/// Why a user cannot be resolved to numeric ids.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    /// The image has no user or group of this name.
    #[error("the image has no {kind} `{name}` in {file}; use a number, or a name that is there")]
    Unknown {
        /// `user` or `group`.
        kind: &'static str,
        /// The name that was not found.
        name: String,
        /// The file that was searched.
        file: &'static str,
    },
    /// A file of the image cannot be read.
    #[error("{file} of the image cannot be read")]
    Unreadable {
        /// The file's path in the image.
        file: &'static str,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
}

/// Resolves `user` in the image that is unpacked at `tree`.
///
/// `user` is a name or a number, optionally followed by a colon and a group: `redis`, `999`,
/// `999:999`. An empty string means root. A number needs no entry in the image; its group is then
/// 0.
///
/// # Errors
/// The image has no such name, or its files cannot be read.
pub fn account(tree: &Path, user: &str) -> Result<Account, AccountError> {
    let passwd_text = read_image_file(tree, PASSWD_FILE)?;
    let users: Vec<PasswdEntry<'_>> = passwd_text.lines().filter_map(PasswdEntry::parse).collect();
    let group_text = read_image_file(tree, GROUP_FILE)?;
    let groups: Vec<GroupEntry<'_>> = group_text.lines().filter_map(GroupEntry::parse).collect();

    let (user, group) = match user.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (user, None),
    };
    let user = if user.is_empty() { "0" } else { user };
    let user = resolve_user(&users, user)?;
    let gid = match group {
        Some(group) => resolve_group(&groups, group)?,
        None => user.gid,
    };

    let mut gids: Vec<u32> = groups
        .iter()
        .filter(|group| group.is_supplementary_for(user.name))
        .map(|group| group.gid)
        .collect();
    if !gids.contains(&gid) {
        gids.insert(0, gid);
    }
    Ok(Account { uid: user.uid, gid, groups: gids })
}

/// Finds a user by number or name. A number that the image lacks gets an entry with group 0.
fn resolve_user<'a>(
    users: &[PasswdEntry<'a>],
    user: &'a str,
) -> Result<PasswdEntry<'a>, AccountError> {
    if let Some(uid) = parse_id(user) {
        let entry = users.iter().find(|entry| entry.uid == uid);
        return Ok(entry.copied().unwrap_or(PasswdEntry { name: user, uid, gid: 0 }));
    }

    match users.iter().find(|entry| entry.name == user) {
        Some(entry) => Ok(*entry),
        None => {
            Err(AccountError::Unknown { kind: "user", name: user.to_owned(), file: PASSWD_FILE })
        }
    }
}

/// Returns the id of a group that is given by number or name. An empty string means 0.
fn resolve_group(groups: &[GroupEntry<'_>], group: &str) -> Result<u32, AccountError> {
    if group.is_empty() {
        return Ok(0);
    }
    if let Some(gid) = parse_id(group) {
        return Ok(gid);
    }

    match groups.iter().find(|entry| entry.name == group) {
        Some(entry) => Ok(entry.gid),
        None => {
            Err(AccountError::Unknown { kind: "group", name: group.to_owned(), file: GROUP_FILE })
        }
    }
}

/// A line of `/etc/passwd`: `name:password:uid:gid:…`.
#[derive(Clone, Copy)]
struct PasswdEntry<'a> {
    name: &'a str,
    uid: u32,
    gid: u32,
}

impl<'a> PasswdEntry<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut fields = line.trim().split(':');
        let name = fields.next()?;
        let _password = fields.next()?;
        let uid = parse_id(fields.next()?)?;
        let gid = parse_id(fields.next()?)?;
        Some(Self { name, uid, gid })
    }
}

/// A line of `/etc/group`: `name:password:gid:members`.
struct GroupEntry<'a> {
    name: &'a str,
    gid: u32,
    /// User names, separated by commas.
    members: &'a str,
}

impl<'a> GroupEntry<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut fields = line.trim().split(':');
        let name = fields.next()?;
        let _password = fields.next()?;
        let gid = parse_id(fields.next()?)?;
        let members = fields.next().unwrap_or_default();
        Some(Self { name, gid, members })
    }

    /// Whether this is one of the user's additional groups. The group that has the user's own name
    /// is not.
    fn is_supplementary_for(&self, user: &str) -> bool {
        self.name != user && self.members.split(',').any(|member| member == user)
    }
}

/// Parses a uid or gid. `None` for a name, which may begin with a digit, and for a number above
/// `i32::MAX`, which no user has.
fn parse_id(text: &str) -> Option<u32> {
    let id: u32 = text.parse().ok()?;
    i32::try_from(id).is_ok().then_some(id)
}

/// Reads a file of the image. A missing file counts as empty.
fn read_image_file(tree: &Path, file: &'static str) -> Result<String, AccountError> {
    let unreadable = |cause| AccountError::Unreadable { file, cause };
    let root = File::open(tree).map_err(unreadable)?;
    // `open_beneath` resolves links within the image. `O_NONBLOCK` avoids hanging on a named pipe.
    let opened = match open_beneath(&root, Path::new(file), OFlag::O_RDONLY | OFlag::O_NONBLOCK) {
        Ok(descriptor) => File::from(descriptor),
        Err(Errno::ENOENT | Errno::ENOTDIR) => return Ok(String::new()),
        Err(error) => return Err(unreadable(error.into())),
    };

    let mut content = Vec::new();
    opened.take(MAX_FILE_BYTES).read_to_end(&mut content).map_err(unreadable)?;
    Ok(String::from_utf8_lossy(&content).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use std::{fs, os::unix::fs::symlink};
    use tempfile::TempDir;

    fn image() -> TempDir {
        let tree = TempDir::new().unwrap();
        fs::create_dir(tree.path().join("etc")).unwrap();
        fs::write(
            tree.path().join("etc/passwd"),
            "root:x:0:0:root:/root:/bin/sh\nredis:x:999:1000::/data:/bin/sh\n\nbroken\n",
        )
        .unwrap();
        fs::write(
            tree.path().join("etc/group"),
            "root:x:0:\nredis:x:1000:redis\ntls:x:50:redis,root\nbin:x:1:root\n",
        )
        .unwrap();
        tree
    }

    #[rstest]
    #[case("", 0, 0, &[0, 50, 1])]
    #[case("redis", 999, 1000, &[1000, 50])]
    #[case("999", 999, 1000, &[1000, 50])]
    #[case("999:0", 999, 0, &[0, 50])]
    #[case("redis:tls", 999, 50, &[50])]
    #[case("1001", 1001, 0, &[0])]
    #[case("1001:1002", 1001, 1002, &[1002])]
    fn a_user_gets_the_numbers_that_containerd_gives(
        #[case] user: &str,
        #[case] uid: u32,
        #[case] gid: u32,
        #[case] groups: &[u32],
    ) {
        assert_eq!(
            account(image().path(), user).unwrap(),
            Account { uid, gid, groups: groups.to_vec() }
        );
    }

    #[test]
    fn a_name_must_be_in_the_image_and_a_number_need_not() {
        let message = |user| account(image().path(), user).unwrap_err().to_string();
        assert_eq!(
            message("valkey"),
            "the image has no user `valkey` in /etc/passwd; use a number, or a name that is there"
        );
        assert_eq!(
            message("0:valkey"),
            "the image has no group `valkey` in /etc/group; use a number, or a name that is there"
        );
        let empty = TempDir::new().unwrap();
        assert_eq!(
            account(empty.path(), "65532").unwrap(),
            Account { uid: 65532, gid: 0, groups: vec![0] }
        );
    }

    #[test]
    fn a_link_to_this_machines_users_leads_into_the_image() {
        let tree = TempDir::new().unwrap();
        fs::create_dir(tree.path().join("etc")).unwrap();
        symlink("/etc/hosts", tree.path().join("etc/passwd")).unwrap();
        fs::write(tree.path().join("etc/hosts"), "own:x:7:8::/:\n").unwrap();
        assert_eq!(account(tree.path(), "own").unwrap().uid, 7);
    }
}
