//! Finds the commands of a container that may behave differently on a stand-in than in the image.
//!
//! If an image is not available, a *stand-in* runs the container's scripts with the tools of this
//! machine. The real image, which is based on Debian or on Alpine's BusyBox, may have other
//! versions of those tools, or none. Such a difference from production is recorded as an
//! [`Assumption`].

use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    products::mentions_redis,
};
use redis_conformance_images::{netcat, shell, shell::is_installed_on_host};
use redis_conformance_manifest::{
    Container, ManifestSet, ObjectIndex,
    json::text,
    roles::{Script, ScriptCommand},
};
use redis_conformance_rules::push_new;

/// Tools that behave the same in GNU and BusyBox, as `TOOL:LETTERS`. The letters are the options
/// for which that holds: `head:cn` covers `head -c` and `head -n`, and `cat:` covers `cat` without
/// options.
const PORTABLE_TOOLS: &str = "awk:Fv base64:dw basename: cat: chgrp:R chmod:R chown:Rh cp:LRafprv \
                        cut:cdf date:u dirname: expr: false: grep:ABCEFceimnoqsvwx head:cn \
                        hostname:fis id:gnu ln:fns ls:Aal md5sum: mkdir:mp mktemp:d mv:f \
                        printenv: pwd: rm:Rfrv rmdir: sed:Eeinr seq: sha1sum: sha256sum: sleep: \
                        sort:nru sync: tail:cfn tee:a touch: tr:cds true: uniq:c wc:clw whoami: \
                        flock:nsux readlink:f stat:Lc uname:amnrs xargs:Inr";
/// Commands that the shell of BusyBox has, and the shell of Debian does not.
const ONLY_IN_ASH: [&str; 3] = ["[[", "let", "source"];
/// The tools that every Debian has from its required packages, besides those in [`PORTABLE_TOOLS`].
const IN_DEBIAN: &str = "[ apt apt-get bash chroot cmp comm dash dd df diff du echo egrep env \
                         fgrep find fold getconf getent getopt groups gunzip gzip install join \
                         kill mkfifo mountpoint nice nl nohup nproc numfmt od paste perl pidof \
                         printf realpath rev setpriv setsid sh sha512sum shuf split stdbuf su tac \
                         tar test timeout truncate unlink which yes zcat";
/// Tools that scripts often call, and that the official images on Debian do not have.
const NOT_IN_DEBIAN: &str = "curl dig envsubst host ip jq kubectl nc netstat nslookup pgrep ping \
                             pkill ps python python3 ss sudo sysctl wget";
/// Tools that scripts often call, and that the official images on Alpine do not have.
const NOT_IN_ALPINE: &str = "bash curl dig envsubst jq kubectl perl python python3 sudo";
/// Commands that install a tool, or ask whether one exists.
const INSTALL_OR_LOOKUP_COMMANDS: [&str; 6] = ["apk", "apt", "apt-get", "command", "type", "which"];

/// Returns the assumption for a container that runs on a stand-in. `None` if its commands behave as
/// they do in the image, or if the tools of the image are unknown. They are known only for official
/// images and for BusyBox.
///
/// `is_in_server_pod` says whether the container's pod runs a Redis or a Sentinel.
pub(super) fn stand_in_assumption(
    set: &ManifestSet,
    container: &Container<'_>,
    is_in_server_pod: bool,
) -> Option<Assumption> {
    let image = container.image();
    let image_name = text(container.json, "/image");
    let is_busybox_image = shell::is_busybox(&image);
    if !image.is_official() && !is_busybox_image {
        return None;
    }

    let index = ObjectIndex::new(set);
    if let Some(tool) = missing_at_start(&index, container, is_in_server_pod) {
        let text = format!(
            "{image_name} has no {tool}, and its stand-in has; do without it, or run with access \
             to the registry"
        );
        // With `Decides`, neither a pass nor a failure of the scenario counts.
        return Some(Assumption::new(
            AssumptionKind::StandIn,
            VerdictEffect::Decides,
            image_name,
            text,
        ));
    }

    let image_has_busybox_tools = is_busybox_image || image.is_alpine();
    let mut differing_commands = Script::all_commands(&index, container);
    if image_has_busybox_tools {
        // An applet is a tool that BusyBox provides. The stand-in uses this machine's BusyBox,
        // except for the applets that do not support what the scripts do with them.
        let taken_from_machine = shell::replaced_tools(&index, container);
        let is_applet =
            |tool: &str| shell::applets().contains_key(tool) && !taken_from_machine.contains(&tool);
        differing_commands.retain(|command| differs_from_alpine(command, is_applet));
    } else {
        differing_commands.retain(differs_from_debian);
    }
    if differing_commands.is_empty() {
        return None;
    }

    let tools = list_programs(&differing_commands);
    let machine_lacks_busybox = image_has_busybox_tools && shell::applets().is_empty();
    let remedy = if machine_lacks_busybox { "install busybox-static, or " } else { "" };
    let text = format!(
        "{image_name} may lack {tools} of this machine, or behave differently; {remedy}run with \
         access to the registry"
    );
    // With `Helps`, a pass counts, and the report says that it may depend on these tools.
    let assumption = Assumption::new(
        AssumptionKind::StandIn,
        VerdictEffect::Helps,
        format!("this machine's {tools}"),
        text,
    );
    Some(if is_in_server_pod { assumption } else { assumption.in_application() })
}

/// Lists the programs of these commands for a message, each only once.
fn list_programs(commands: &[ScriptCommand]) -> String {
    let mut programs = Vec::new();
    for command in commands {
        push_new(&mut programs, format!("`{}`", command.program()));
    }
    programs.join(", ")
}

/// Returns a tool that the container's start script calls, and that this machine has but the
/// official image lacks. In production the container may not start.
fn missing_at_start(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    is_in_server_pod: bool,
) -> Option<String> {
    let image = container.image();
    if !image.is_official() {
        return None;
    }

    // The scripts of the init containers come first, and the container's own is the last.
    let mut commands = Script::read_up_to(index, container).pop()?.start;
    // For an application only the first command counts, because the rest of its script may have
    // nothing to do with the guarantee.
    if !is_in_server_pod {
        commands.truncate(1);
    }

    let tools_not_in_image = if image.is_alpine() { NOT_IN_ALPINE } else { NOT_IN_DEBIAN };
    for tool in commands.iter().map(ScriptCommand::program) {
        // From here on, the script may have installed its tools or checked for them.
        if INSTALL_OR_LOOKUP_COMMANDS.contains(&tool) {
            return None;
        }
        // A missing `sysctl` does not stop a start, because scripts go on if they cannot tune the
        // kernel.
        if tool != "sysctl" && is_listed(tool, tools_not_in_image) && is_installed_on_host(tool) {
            return Some(tool.to_owned());
        }
    }
    None
}

/// Whether a command runs a tool that this machine has, and that an image on Debian may lack.
fn differs_from_debian(command: &ScriptCommand) -> bool {
    !is_in_debian(command.program()) && is_installed_on_host(command.program())
}

/// Whether a command may behave differently on the stand-in than on Alpine. `is_applet` says
/// whether the stand-in takes a tool from BusyBox, as Alpine does.
fn differs_from_alpine(command: &ScriptCommand, is_applet: impl Fn(&str) -> bool) -> bool {
    match command.program() {
        // The stand-in has a `grep` of its own, which calls that of this machine.
        "grep" => !is_portable(command),
        netcat::NAME if netcat::is_port_test(command.arguments()) => false,
        tool if is_applet(tool) || mentions_redis(tool) => false,
        // `[[` or `source` works as on Alpine only if the stand-in's shell is that of BusyBox.
        tool if ONLY_IN_ASH.contains(&tool) => !is_applet("sh"),
        tool => {
            // A name that neither this machine nor BusyBox knows is no tool that could differ.
            let exists = is_installed_on_host(tool) || shell::applets().contains_key(tool);
            exists && !is_portable(command)
        }
    }
}

fn is_in_debian(tool: &str) -> bool {
    mentions_redis(tool) || portable_options(tool).is_some() || is_listed(tool, IN_DEBIAN)
}

/// Whether a list that is separated by spaces has this tool.
fn is_listed(tool: &str, list: &str) -> bool {
    list.split(' ').any(|name| name == tool)
}

/// Returns the letters of a tool's portable options. `None` if the tool is not in
/// [`PORTABLE_TOOLS`].
fn portable_options(tool: &str) -> Option<&'static str> {
    PORTABLE_TOOLS.split(' ').find_map(|row| row.strip_prefix(tool)?.strip_prefix(':'))
}

/// Whether a command, with its arguments, behaves the same in GNU and BusyBox.
fn is_portable(command: &ScriptCommand) -> bool {
    let mut arguments = command.arguments().iter();
    match command.program() {
        "getent" | "kill" | "printf" | "sh" => true,
        // Debian's shell does not know `==`.
        "[" | "test" => !command.has_argument("=="),
        // Debian's shell always interprets escapes, and the shell of BusyBox only after `-e`.
        "echo" => arguments
            .all(|word| !has_escape(word) && !["-e", "-en", "-ne"].contains(&word.as_str())),
        tool => {
            let Some(letters) = portable_options(tool) else { return false };
            arguments
                .filter_map(|word| word.strip_prefix('-'))
                .all(|option| has_only_letters(option, letters))
        }
    }
}

/// Whether an argument has a backslash outside of `$(…)`.
///
/// After `info=$(redis-cli INFO | tr -d '\r')`, the argument of `echo "$info"` is given as that
/// `$(…)`, because only the container knows its value. The `\r` in there is not a part of what
/// `echo` prints.
fn has_escape(word: &str) -> bool {
    let Some((before, rest)) = word.split_once("$(") else { return word.contains('\\') };
    before.contains('\\') || rest.rsplit_once(')').is_some_and(|(_, after)| after.contains('\\'))
}

/// Whether an option, without its first dash, has only these letters before its value. For the
/// letters `cdf`, that is true for `-f2` and false for `-s`. A long option such as `--preserve`
/// never fits.
fn has_only_letters(option: &str, letters: &str) -> bool {
    let is_long = option.len() > 1 && option.starts_with('-');
    let mut flags = option.chars().take_while(char::is_ascii_alphabetic);
    !is_long && flags.all(|flag| letters.contains(flag))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::roles::commands_of;

    #[test]
    fn an_unknown_tool_may_be_missing_from_debian() {
        assert!(["sed", "timeout", "redis-cli"].into_iter().all(is_in_debian));
        assert!(!NOT_IN_DEBIAN.split(' ').chain(["git", "rsync"]).any(is_in_debian));
    }

    #[rstest::rstest]
    #[case("until redis-cli ping | grep -qx PONG; do sleep 0.5; done", false, false)]
    #[case("cut -d: -f2 a | head -1 >b; echo 'done\\n'; exec redis-server", false, false)]
    #[case(
        r#"flock 9; info=$(redis-cli INFO | tr -d '\r'); echo "$info" | grep role"#,
        false,
        false
    )]
    #[case("until nc -zv -w 2 redis $PORT; do sleep 1; done", false, false)]
    #[case("cp --preserve=mode a b", true, false)]
    #[case("echo 'a\\nb' >redis.conf", true, false)]
    #[case("if [[ -f a ]]; then exit; fi", true, false)]
    #[case("grep -oP a b", true, true)]
    #[case("bash -c true", true, true)]
    fn only_known_commands_do_the_same_as_in_alpine(
        #[case] script: &str,
        #[case] without_busybox: bool,
        #[case] with_busybox: bool,
    ) {
        let commands = commands_of(&["sh", "-c", script].map(serde_json::Value::from));
        assert_eq!(
            commands.iter().any(|command| differs_from_alpine(command, |_| false)),
            without_busybox
        );
        assert_eq!(
            commands.iter().any(|command| differs_from_alpine(command, |tool| tool != "bash")),
            with_busybox
        );
    }
}
