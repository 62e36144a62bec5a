//! Recognises placeholder passwords, such as `changeme` or `<password>`.

/// A password is a placeholder if its letters contain one of these words. Other characters are
/// ignored.
const PLACEHOLDERS: &str = "changeit changeme changethis fillmein passwordhere placeholder \
                            replaceme replacethis replacewith yourpassword yourredispassword \
                            yoursecret";
/// These are placeholders if they are the whole password. `foobared` is the example in redis.conf.
const PLACEHOLDER_WORDS: &str = "dummy example fixme foobared password redacted secret tbd todo";

pub fn is_placeholder(password: &str) -> bool {
    let password = password.to_lowercase();
    let letters: String = password.matches(char::is_alphabetic).collect();
    let contains_placeholder = PLACEHOLDERS.split(' ').any(|words| letters.contains(words));
    let is_placeholder_word = PLACEHOLDER_WORDS.split(' ').any(|word| word == password);
    let is_masked = password.chars().all(|letter| "x*.".contains(letter));
    let is_in_brackets = password.starts_with('<') && password.ends_with('>');
    contains_placeholder || is_placeholder_word || is_masked || is_in_brackets
}
