//! Reads from the manifests which login a server asks of a client that names no ACL user.

use crate::ManifestFacts;
use redis_conformance_manifest::roles::{Config, MountedFile, Server, Setting};

/// The passwords with which the user `default` of a server logs in.
pub(crate) enum DefaultPasswords {
    /// Empty if that user is turned off.
    Known(Vec<String>),
    /// They are hashed, or only the running container knows them.
    Hidden,
}

impl DefaultPasswords {
    /// Returns `None` unless the manifests show that the server refuses a client without a login.
    pub(crate) fn of(facts: &ManifestFacts<'_>, server: &Server) -> Option<Self> {
        if let Some(file) = mounted_acl_file(facts, server) {
            return Self::of_user(line_of_user(&Config::from_text(&file.content), "default")?);
        }
        if let Some(line) = line_of_user(&server.config, "default") {
            return Self::of_user(line);
        }

        let requirepass = server.config.setting("requirepass")?;
        let password = requirepass.values.last().filter(|password| !password.is_empty())?;
        Some(if requirepass.open { Self::Hidden } else { Self::Known(vec![password.clone()]) })
    }

    fn of_user(line: &Setting) -> Option<Self> {
        // If ACL rules contradict each other, the last one applies.
        if words(line).rfind(|rule| ["on", "off"].contains(rule)) == Some("off") {
            return Some(Self::Known(Vec::new()));
        }
        let in_force =
            words(line).rev().take_while(|rule| !["nopass", "resetpass", "reset"].contains(rule));
        let rules: Vec<&str> = in_force.filter(|rule| rule.starts_with(['>', '#'])).collect();
        if rules.is_empty() {
            return None;
        }

        let plain: Option<Vec<String>> =
            rules.iter().map(|rule| rule.strip_prefix('>').map(str::to_owned)).collect();
        Some(plain.filter(|_| !line.open).map_or(Self::Hidden, Self::Known))
    }

    /// Whether the password in the last value of a setting is certain to be refused.
    pub(crate) fn refuse(&self, login: &Setting) -> bool {
        let Self::Known(passwords) = self else { return false };
        !login.open && login.values.last().is_some_and(|password| !passwords.contains(password))
    }
}

/// Returns the server's `aclfile`, if the manifests hold it.
pub(crate) fn mounted_acl_file(facts: &ManifestFacts<'_>, server: &Server) -> Option<MountedFile> {
    let path = server.config.value("aclfile")?;
    let mounted_files = facts.objects.mounted_files(&facts.container(server)?);
    mounted_files.into_iter().find(|file| file.path == path)
}

/// Splits a `user` line into words. On a command line, one argument may hold all of them.
pub(crate) fn words(line: &Setting) -> impl DoubleEndedIterator<Item = &str> {
    line.values.iter().flat_map(|value| value.split_whitespace())
}

/// Returns the last `user` line for this ACL user.
pub(crate) fn line_of_user<'c>(config: &'c Config, user: &str) -> Option<&'c Setting> {
    config.settings("user").iter().rfind(|line| words(line).next() == Some(user))
}
