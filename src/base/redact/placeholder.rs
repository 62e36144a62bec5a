//! Recognises placeholder passwords, such as `changeme` or `<password>`.

/// A password with these letters in a row is a placeholder.
const PLACEHOLDERS: &str = "changeit changeme changethis fillmein passwordhere placeholder \
                            replaceme replacethis replacewith yourpassword yourredispassword \
                            yoursecret";
/// These are placeholders if they are the whole password. `foobared` is the example in redis.conf.
const PLACEHOLDER_WORDS: &str = "dummy example fixme foobared password redacted secret tbd todo";

pub(crate) fn is_placeholder(password: &str) -> bool {
    let password = password.to_lowercase();
    let letters: String = password.matches(char::is_alphabetic).collect();
    let has_words = PLACEHOLDERS.split(' ').any(|words| letters.contains(words));
    let is_word = PLACEHOLDER_WORDS.split(' ').any(|word| word == password);
    let is_blank = password.chars().all(|letter| "x*.".contains(letter));
    let is_in_brackets = password.starts_with('<') && password.ends_with('>');
    has_words || is_word || is_blank || is_in_brackets
}
