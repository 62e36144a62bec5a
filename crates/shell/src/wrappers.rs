//! Finds the program of a command behind the wrappers that run it, such as `env` or `gosu`.

use crate::{file_name, variables::split_assignment};

/// Programs that run another program. Each has the number of operands before that program, such as
/// a user or a duration, and its options that take a value.
const WRAPPERS: &[(&str, usize, &str)] = &[
    ("catatonit", 0, ""),
    ("dumb-init", 0, "-r --rewrite"),
    ("env", 0, "-u"),
    ("exec", 0, "-a"),
    ("gosu", 1, ""),
    ("ionice", 0, "-c -n"),
    ("nice", 0, "-n"),
    ("nohup", 0, ""),
    ("numactl", 0, "-C -N -i -m --cpunodebind --interleave --membind"),
    ("runuser", 0, "-g -u"),
    ("s6-setuidgid", 1, ""),
    ("setpriv", 0, "--ambient-caps --bounding-set --groups --inh-caps --regid --reuid"),
    ("setsid", 0, ""),
    ("stdbuf", 0, "-e -i -o"),
    ("su-exec", 1, ""),
    ("sudo", 0, "-g -u"),
    ("taskset", 1, ""),
    ("time", 0, ""),
    ("timeout", 1, "-k -s --signal"),
    ("tini", 0, "-e -p"),
];

/// Returns the index of the program, after assignments and wrappers. It is the number of words if
/// no program follows them.
pub(crate) fn program_index(words: &[impl AsRef<str>]) -> usize {
    let mut index = 0;
    let mut operands = 0;
    let mut options_with_value = None;
    while let Some(word) = words.get(index).map(AsRef::as_ref) {
        let name = file_name(word);
        if let Some(options) = options_with_value.filter(|_| word.starts_with('-')) {
            index += usize::from(str::split(options, ' ').any(|option| option == word));
        } else if operands > 0 {
            operands -= 1;
        } else if let Some(wrapper) = WRAPPERS.iter().find(|(wrapper, ..)| *wrapper == name) {
            operands = wrapper.1;
            options_with_value = Some(wrapper.2);
        } else if split_assignment(word).is_none() {
            return index;
        }
        index += 1;
    }
    words.len()
}
