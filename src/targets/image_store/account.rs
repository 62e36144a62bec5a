//! Who a container runs as: `USER` of an image, or a pod's, looked up in the image's own files as
//! containerd does it. It changes no identity.

use super::tree::open_beneath;
use nix::{errno::Errno, fcntl::OFlag};
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

/// More than any image needs for its users.
const LONGEST: u64 = 16 << 20;

/// The numbers of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The user.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// All groups, the first one among them.
    pub groups: Vec<u32>,
}

/// Why a user has no numbers.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    /// The image does not know the name.
    #[error("the image has no {kind} `{name}` in {file}; use a number, or a name that is there")]
    Unknown {
        /// `user` or `group`.
        kind: &'static str,
        /// The name.
        name: String,
        /// Where it was looked for.
        file: &'static str,
    },
    /// A file of the image cannot be read.
    #[error("{file} of the image cannot be read")]
    Unreadable {
        /// The file.
        file: &'static str,
        /// The system's words.
        #[source]
        cause: io::Error,
    },
}

/// The numbers of `user`, which is a name or a number, with a group behind a colon or without:
/// `redis`, `999`, `999:999`. Nothing means root.
///
/// A number needs no entry in the image: its group is then 0.
///
/// # Errors
/// The image does not know a name, or its files cannot be read.
pub fn account(tree: &Path, user: &str) -> Result<Account, AccountError> {
    const USERS: &str = "/etc/passwd";
    const GROUPS: &str = "/etc/group";
    let users = read(tree, USERS)?;
    let users: Vec<User<'_>> = users.lines().filter_map(User::parse).collect();
    let groups = read(tree, GROUPS)?;
    let groups: Vec<Group<'_>> = groups.lines().filter_map(Group::parse).collect();

    let (user, group) =
        user.split_once(':').map_or((user, None), |(user, group)| (user, Some(group)));
    let user = if user.is_empty() { "0" } else { user };
    let (uid, entry) = match number(user) {
        Some(uid) => (uid, users.iter().find(|entry| entry.uid == uid)),
        None => {
            let entry = users.iter().find(|entry| entry.name == user);
            let entry = entry.ok_or_else(|| AccountError::Unknown {
                kind: "user",
                name: user.to_owned(),
                file: USERS,
            })?;
            (entry.uid, Some(entry))
        }
    };
    let gid = match group {
        None => entry.map_or(0, |entry| entry.gid),
        Some("") => 0,
        Some(group) => match number(group) {
            Some(gid) => gid,
            None => {
                let entry = groups.iter().find(|entry| entry.name == group);
                entry
                    .ok_or_else(|| AccountError::Unknown {
                        kind: "group",
                        name: group.to_owned(),
                        file: GROUPS,
                    })?
                    .gid
            }
        },
    };
    // The group that is called like the user is not one of the additional ones.
    let name = entry.map_or(user, |entry| entry.name);
    let member = |group: &&Group<'_>| {
        group.name != name && group.members.split(',').any(|member| member == name)
    };
    let mut all: Vec<u32> = groups.iter().filter(member).map(|group| group.gid).collect();
    if !all.contains(&gid) {
        all.insert(0, gid);
    }
    Ok(Account { uid, gid, groups: all })
}

/// A line of `/etc/passwd`.
struct User<'a> {
    name: &'a str,
    uid: u32,
    gid: u32,
}

impl<'a> User<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut fields = line.trim().split(':');
        Some(Self {
            name: fields.next()?,
            uid: number(fields.nth(1)?)?,
            gid: number(fields.next()?)?,
        })
    }
}

/// A line of `/etc/group`.
struct Group<'a> {
    name: &'a str,
    gid: u32,
    members: &'a str,
}

impl<'a> Group<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut fields = line.trim().split(':');
        Some(Self {
            name: fields.next()?,
            gid: number(fields.nth(1)?)?,
            members: fields.next().unwrap_or_default(),
        })
    }
}

/// Names may begin with a digit; and no user has a larger number.
fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|number| i32::try_from(*number).is_ok())
}

/// A file of the image; empty where it has none.
fn read(tree: &Path, file: &'static str) -> Result<String, AccountError> {
    let unreadable = |cause| AccountError::Unreadable { file, cause };
    let tree = File::open(tree).map_err(unreadable)?;
    let mut content = Vec::new();
    match open_beneath(&tree, Path::new(file), OFlag::O_RDONLY | OFlag::O_NONBLOCK) {
        Ok(found) => {
            File::from(found).take(LONGEST).read_to_end(&mut content).map_err(unreadable)?
        }
        Err(Errno::ENOENT | Errno::ENOTDIR) => 0,
        Err(error) => return Err(unreadable(error.into())),
    };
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
