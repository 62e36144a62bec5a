//! Finds the calls of `kubectl` in a script without running it. What only the shell can tell is left to the run.

use super::verbs::unsupported;

/// Words that may stand before the name of a program.
const PREFIXES: [&str; 12] = ["if", "then", "elif", "else", "while", "until", "do", "!", "{", "time", "sudo", "exec"];

/// One message for each call that the built-in `kubectl` would refuse.
pub(crate) fn unsupported_calls(script: &str) -> Vec<String> {
    let mut found = Vec::new();
    for words in commands(&without_here_documents(script)).iter().filter_map(|command| shlex::split(command)) {
        let skipped = words.iter().take_while(|word| PREFIXES.contains(&word.as_str()) || word.contains('=')).count();
        if let [program, arguments @ ..] = &words[skipped..]
            && program == "kubectl"
        {
            found.extend(unsupported(arguments));
        }
    }
    found
}

fn without_here_documents(script: &str) -> String {
    let mut lines = script.lines();
    let mut kept = Vec::new();
    while let Some(line) = lines.next() {
        kept.push(line);
        let opening = line.split_once("<<").filter(|(_, rest)| !rest.starts_with('<'));
        if let Some(end) = opening.and_then(|(_, rest)| rest.trim_start_matches('-').split_whitespace().next()) {
            lines.find(|line| line.trim() == end.trim_matches(['"', '\'']));
        }
    }
    kept.join("\n").replace("\\\n", " ")
}

/// The script cut at each operator outside quotes, without its comments.
fn commands(script: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut command = String::new();
    let mut quote = None;
    let mut letters = script.chars();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            ('\\', None | Some('"')) => command.extend([letter].into_iter().chain(letters.next())),
            ('#', None) if command.is_empty() || command.ends_with(' ') => {
                letters.find(|letter| *letter == '\n');
                all.push(std::mem::take(&mut command));
            }
            ('\n' | ';' | '|' | '&' | '(' | ')' | '`', None) => all.push(std::mem::take(&mut command)),
            ('"' | '\'', _) if quote.is_none_or(|open| open == letter) => {
                quote = quote.xor(Some(letter));
                command.push(letter);
            }
            _ => command.push(letter),
        }
    }
    all.push(command);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, sample::select};

    const LINES: [(&str, usize); 9] = [
        ("kubectl -n a \\\n  drain b", 1),
        ("a=$(kubectl top pod) && kubectl rollout undo sts/a", 2),
        ("if kubectl patch sts a --type json -p '[]'; then true; fi", 1),
        ("kubectl get pods -o custom-columns=A:.a | wc -l", 1),
        ("kubectl $VERB pods; kubectl get pods -o $FORM", 0),
        ("echo 'a; kubectl drain b' # don't; kubectl drain b", 0),
        ("cat <<'END'\nkubectl drain b\nEND", 0),
        ("kubectl exec a -- kubectl drain b", 0),
        ("kubectl delete pod $(kubectl get pods -o name) --now", 0),
    ];

    proptest::proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn each_unsupported_call_is_found_and_no_other(lines in vec(select(&LINES[..]), 0..5)) {
            let (texts, counts): (Vec<&str>, Vec<usize>) = lines.into_iter().unzip();
            assert_eq!(unsupported_calls(&texts.join("\n")).len(), counts.iter().sum::<usize>());
        }
    }
}
