//! Adds arguments in a line of a shell script.

/// The line with these words at the end of each command that starts Redis or Sentinel.
pub(super) fn with_arguments(line: &str, words: &str) -> String {
    let ends = command_ends(line);
    let begins = [0].into_iter().chain(ends.iter().map(|end| end + 1));
    let commands = begins.zip(&ends).map(|(begin, end)| (begin, line[begin..*end].trim_end_matches(['\\', ' '])));
    let is_server = |word: &str| word.ends_with("-server") || word.ends_with("-sentinel");
    let is_before_program = |word: &&str| ["exec", "then", "else", "do", "{"].contains(word) || word.ends_with(')') || word.contains('=');
    let runs_server = |command: &str| command.split_whitespace().find(|word| !is_before_program(word)).is_some_and(is_server);
    let mut starts: Vec<_> = commands.clone().filter(|(_, command)| runs_server(command)).collect();
    // Another program starts it, such as `gosu`.
    if starts.is_empty() {
        starts.extend(commands.filter(|(_, command)| command.split_whitespace().any(is_server)).last());
    }
    let mut edited = line.to_owned();
    for (begin, command) in starts.into_iter().rev() {
        edited.insert_str(begin + command.len(), &format!(" {words}"));
    }
    edited
}

/// The position of each separator, and that of the comment or the end of the line.
fn command_ends(line: &str) -> Vec<usize> {
    let (mut ends, mut quote, mut depth, mut previous) = (Vec::new(), None, 0_usize, ' ');
    for (at, letter) in line.char_indices() {
        match (std::mem::replace(&mut previous, letter), quote, letter) {
            ('\\', ..) => {}
            (_, Some(open), _) => quote = (letter != open).then_some(open),
            (_, _, '"' | '\'') => quote = Some(letter),
            (_, _, '(') => depth += 1,
            (_, _, ')') => depth = depth.saturating_sub(1),
            (' ', _, '#') => return [ends, vec![at]].concat(),
            (before, _, ';' | '|' | '&') if depth == 0 && before != '>' => ends.push(at),
            _ => {}
        }
    }
    [ends, vec![line.len()]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::select};

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn arguments_go_to_each_start_and_nowhere_else(
            before in select(vec!["", "if [ $A = 'a;b' ]; then ", "echo starting redis-server && ", "until getent hosts redis-sentinel; do sleep 1; done; ", "*-0) "]),
            arguments in prop::collection::vec(select(vec![" --save ''", " \"a; #b\"", " $(echo $A | cut -c1-9)", " 2>&1", " a\\;b", " ä#b"]), 0..4),
            starts in select(vec![&["exec"][..], &["exec", "A=b exec"], &["exec gosu redis"]]),
            after in select(vec!["", " \\", "; fi", " ;;", " &", " | tee log", " || exit 1", " # a; redis-server"]),
        ) {
            let line = |more: &str| {
                let starts: Vec<String> = starts.iter().map(|start| format!("{start} redis-server{}{more}", arguments.concat())).collect();
                format!("{before}{}{after}", starts.join("; else "))
            };
            prop_assert_eq!(with_arguments(&line(""), "--new yes"), line(" --new yes"));
        }
    }
}
