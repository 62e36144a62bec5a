//! Finds the line of a template that has rendered a line of a script or config file.
//!
//! A location within a text counts rendered lines from the key of that text. In a template, each
//! `if` or `range` above it makes that count wrong.

use redis_conformance_manifest::Place;

/// A template line with less text outside its actions, such as `fi`, may fit by chance.
const MIN_LITERAL_LENGTH: usize = 5;

/// Returns the nearest line that can render `rendered`, or else the key of the text. `counted` is
/// `lines_below_key` lines below that key.
pub(super) fn locate(
    template: &str,
    rendered: &str,
    counted: &Place,
    lines_below_key: u64,
) -> Option<Place> {
    let key_line = counted.line.checked_sub(lines_below_key)?;
    let mut lines = (1..).zip(template.lines()).skip_while(|(number, _)| *number < key_line);
    let key = lines.next()?;

    let (line, text) = lines
        .filter(|(_, text)| can_render(text.trim(), rendered))
        .min_by_key(|(number, _)| counted.line.abs_diff(*number))
        .unwrap_or(key);
    let indent = text.len() - text.trim_start().len();
    Some(Place { line, column: indent as u64 + 1, ..counted.clone() })
}

/// Whether the lines are equal if each action, such as `{{ .Values.port }}`, stands for any text.
fn can_render(template_line: &str, rendered: &str) -> bool {
    let mut pieces = template_line.split("{{");
    let first = pieces.next().unwrap_or_default();
    let mut literals: Vec<&str> =
        pieces.map(|piece| piece.split_once("}}").map_or("", |(_, text)| text)).collect();
    let Some(last) = literals.pop() else { return first == rendered };

    let literal_length = first.len() + literals.concat().len() + last.len();
    let middle = rendered.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    let rest = middle.and_then(|middle| {
        literals.iter().try_fold(middle, |rest, literal| Some(rest.split_once(literal)?.1))
    });
    literal_length >= MIN_LITERAL_LENGTH && rest.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPLATE: &str = "data:
  start.sh: |
    {{- if .Values.tls }}
    echo tls-port 6380
    {{- end }}
    echo port 6379
    echo sentinel monitor {{ .Values.name }} $MASTER 6379 {{ .Values.quorum }} >>s.conf
    {{ include \"more\" . }}
";

    #[rstest::rstest]
    #[case::literal("echo port 6379", 1, (6, 5))]
    #[case::with_actions("echo sentinel monitor m $MASTER 6379 2 >>s.conf", 2, (7, 5))]
    #[case::from_a_helper("echo sentinel monitor m a 6379 2 >>s.conf", 30, (2, 3))]
    fn a_rendered_line_is_found_in_its_template(
        #[case] rendered: &str,
        #[case] lines_below_key: u64,
        #[case] expected: (u64, u64),
    ) {
        let counted = Place { line: 2 + lines_below_key, ..Place::of_file("a.yaml") };
        let place = locate(TEMPLATE, rendered, &counted, lines_below_key).unwrap();
        assert_eq!((place.line, place.column), expected);
    }
}
