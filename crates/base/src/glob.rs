//! Matches glob patterns, each in the dialect of the program that reads it. A wildcard also matches
//! a leading dot.

use globset::{GlobBuilder, GlobSet};

/// The maximum length of a pattern, which is that of a path on Linux. It also bounds how deep
/// braces nest.
pub const LONGEST_PATTERN: usize = 4096;

/// A compiled pattern. It holds `None` if the pattern is invalid, and then matches nothing.
pub struct Glob(Option<GlobSet>);

impl Glob {
    /// Compiles a pattern in which `*` matches any text, and nothing else is special.
    pub fn stars(pattern: &str) -> Self {
        let parts: Vec<String> = single_stars(pattern).split('*').map(globset::escape).collect();
        Self::build(GlobBuilder::new(&parts.join("*")).backslash_escape(false), pattern)
    }

    /// Compiles an unquoted word of `sh`, or an `include` of Redis. `*`, `?` and `[a-z]` match
    /// within one component of the path.
    pub fn shell(pattern: &str) -> Self {
        let glob = literal_braces(&single_stars(pattern));
        Self::build(
            GlobBuilder::new(&glob)
                .literal_separator(true)
                .backslash_escape(false)
                .allow_unclosed_class(true),
            pattern,
        )
    }

    /// Compiles an `include` or `exclude` of Argo CD. Wildcards also match `/`, and commas separate
    /// alternatives: `*.{yaml,yml}`.
    pub fn argo(pattern: &str) -> Self {
        let glob = format!("{{{}}}", single_stars(pattern));
        Self::build(GlobBuilder::new(&glob).backslash_escape(true).empty_alternates(true), pattern)
    }

    fn build(builder: &GlobBuilder<'_>, pattern: &str) -> Self {
        if pattern.len() > LONGEST_PATTERN {
            return Self(None);
        }
        // Unlike a single matcher, a set does not panic at a pattern that is too complex.
        Self(builder.build().and_then(|glob| GlobSet::new([glob])).ok())
    }

    pub fn matches(&self, text: &str) -> bool {
        self.0.as_ref().is_some_and(|set| set.is_match(text))
    }
}

/// Collapses each run of stars into one, for dialects in which `**` is the same as `*`.
fn single_stars(pattern: &str) -> String {
    let mut letters: Vec<char> = pattern.chars().collect();
    letters.dedup_by(|letter, previous| (*letter, *previous) == ('*', '*'));
    letters.into_iter().collect()
}

/// Escapes braces, for dialects that have no `{a,b}` alternatives.
pub fn literal_braces(pattern: &str) -> String {
    pattern.replace('{', "[{]").replace('}', "[}]")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::any_text(Glob::stars, "*redis:*", "quay.io/a/redis:7", true)]
    #[case::literal(Glob::stars, "[::1]/{a,b}?\\*", "[::1]/{a,b}?\\c", true)]
    #[case::no_question_mark(Glob::stars, "redis:?", "redis:7", false)]
    #[case::no_recursion(Glob::stars, "**/redis", "redis", false)]
    #[case::in_a_folder(Glob::shell, "/etc/redis/*.conf", "/etc/redis/a.conf", true)]
    #[case::not_below(Glob::shell, "/etc/*.conf", "/etc/redis/a.conf", false)]
    #[case::two_stars(Glob::shell, "/etc/**/*.conf", "/etc/a/b/c.conf", false)]
    #[case::one_letter(Glob::shell, "/etc/?.conf", "/etc/a.conf", true)]
    #[case::two_letters(Glob::shell, "/etc/?.conf", "/etc/ab.conf", false)]
    #[case::empty(Glob::shell, "*", "", true)]
    #[case::dot_file(Glob::shell, "/etc/*", "/etc/.a", true)]
    #[case::class(Glob::shell, "/etc/[0-9]*", "/etc/10-a.conf", true)]
    #[case::open_class(Glob::shell, "/etc/[*", "/etc/[a", true)]
    #[case::no_alternatives(Glob::shell, "/{a,b}*", "/{a,b}c", true)]
    #[case::any_depth(Glob::argo, "*.yaml", "a/b.yaml", true)]
    #[case::list(Glob::argo, "{a.yaml,b/*}", "b/c/d.yaml", true)]
    #[case::bare_list(Glob::argo, "a.yaml,b.yaml", "b.yaml", true)]
    #[case::inner_list(Glob::argo, "*.{yaml,yml}", "a.yml", true)]
    #[case::needs_a_folder(Glob::argo, "**/a.yaml", "a.yaml", false)]
    #[case::invalid(Glob::argo, "[a", "[a", false)]
    fn each_dialect_has_its_wildcards(
        #[case] dialect: fn(&str) -> Glob,
        #[case] pattern: &str,
        #[case] text: &str,
        #[case] matches: bool,
    ) {
        assert_eq!(dialect(pattern).matches(text), matches);
    }

    #[rstest]
    fn deeply_nested_braces_match_nothing(#[values(2000, 100_000)] depth: usize) {
        assert!(!Glob::argo(&format!("{}a{}", "{".repeat(depth), "}".repeat(depth))).matches("a"));
    }
}
