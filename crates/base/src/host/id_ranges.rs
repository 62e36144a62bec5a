//! Finds the subordinate user and group ids that an ordinary user may give to pods, in
//! `/etc/subuid` and `/etc/subgid`.

use super::{Host, HostCheckFailure};

/// The programs that map the range of user ids, and that of group ids.
pub const TOOLS: [&str; 2] = ["newuidmap", "newgidmap"];

/// Returns this user's range of user ids, then that of group ids, each as its start and length.
pub fn find(host: &dyn Host) -> Result<[(u32, u32); 2], HostCheckFailure> {
    let (uid, user) = host.user();
    // A missing file gives no range.
    let [subuid_file, subgid_file] =
        ["/etc/subuid", "/etc/subgid"].map(|file| host.read(file).unwrap_or_default());
    let has_tools = TOOLS.iter().all(|tool| host.find(tool).is_some());

    match range_of_user(&subuid_file, &user, uid).zip(range_of_user(&subgid_file, &user, uid)) {
        Some(ranges) if has_tools => Ok(ranges.into()),
        Some(_) => Err(HostCheckFailure {
            reason: "newuidmap is not installed".into(),
            remedy: "run `sudo apt-get install uidmap`".into(),
        }),
        None => {
            let install = if has_tools { "" } else { "sudo apt-get install uidmap && " };
            let uids = suggest_unused_range(&subuid_file);
            let gids = suggest_unused_range(&subgid_file);
            let remedy = format!(
                "run `{install}sudo usermod --add-subuids {uids} --add-subgids {gids} {user}`"
            );
            Err(HostCheckFailure { reason: format!("{user} has no uid range"), remedy })
        }
    }
}

/// Parses a file such as `/etc/subuid` into the owner, start and length of each range.
fn entries(text: &str) -> impl Iterator<Item = (&str, u32, u32)> {
    text.lines().filter_map(|line| {
        let mut fields = line.split(':').map(str::trim);
        Some((fields.next()?, fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    })
}

/// The first range of at least 65,534 ids that the file gives to the user.
fn range_of_user(text: &str, user: &str, uid: u32) -> Option<(u32, u32)> {
    for (owner, start, count) in entries(text) {
        let is_own = owner == user || owner.parse() == Ok(uid);
        if is_own && count >= 65_534 {
            return Some((start, count));
        }
    }
    None
}

/// Suggests a range that overlaps no other user's, as `FIRST-LAST` for `usermod`.
fn suggest_unused_range(text: &str) -> String {
    let start = entries(text)
        .map(|(_, start, count)| u64::from(start) + u64::from(count))
        .fold(100_000, u64::max);
    format!("{start}-{}", start + 65_535)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[test]
    fn the_suggested_range_belongs_to_no_other_user() {
        assert_eq!(suggest_unused_range(""), "100000-165535");
        assert_eq!(suggest_unused_range("bob:165536:65536\nann:100000:65536\n"), "231072-296607");
    }

    #[rstest]
    #[case("ann:100000:65536\n", Some((100_000, 65_536)))]
    #[case("bob:1:65536\n1000:200000:65536\n", Some((200_000, 65_536)))]
    #[case("ann:100000:10\n", None)]
    #[case("ann:x:65536\nnonsense\n", None)]
    #[case("", None)]
    fn a_range_is_found_by_name_or_number(
        #[case] text: &str,
        #[case] expected: Option<(u32, u32)>,
    ) {
        assert_eq!(range_of_user(text, "ann", 1000), expected);
    }
}
