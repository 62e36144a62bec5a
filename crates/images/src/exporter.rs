//! Builds a stand-in for the image of the usual Redis metrics exporter. It is made from this
//! machine's copy of the exporter.

use super::{Image, base_image, image_unavailable};
use redis_conformance_base::image::ImageRef;
use redis_conformance_target::Unsupported;
use std::{collections::BTreeMap, path::PathBuf};

/// The exporter's name on this machine.
pub(super) const PROGRAM: &str = "prometheus-redis-exporter";
/// The uid and gid that the image runs as.
const USER: u32 = 59000;

/// Whether this is the exporter's image, from any registry.
pub(super) fn is_exporter(image: &ImageRef) -> bool {
    image.short_repository() == "oliver006/redis_exporter"
}

/// Builds the stand-in around `program`. As in the real image, the program is in the root directory
/// and takes its settings from the environment.
///
/// # Errors
/// If `program` is `None`. The error says how to install it.
pub(super) fn build_stand_in(image: &str, program: Option<PathBuf>) -> Result<Image, Unsupported> {
    let Some(program) = program else {
        let reason =
            format!("there is no {PROGRAM} in PATH (Debian, Ubuntu: apt-get install {PROGRAM})");
        return Err(image_unavailable(image, reason));
    };

    let path_in_image = "/redis_exporter".to_owned();
    Ok(Image {
        programs: BTreeMap::from([(path_in_image.clone(), program)]),
        entrypoint: vec![path_in_image],
        user: (USER, USER),
        ..base_image()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("oliver006/redis_exporter:v1.81.0", true)]
    #[case("quay.io/oliver006/redis_exporter:v1.81.0-alpine", true)]
    #[case("bitnami/redis-exporter:1", false)]
    fn it_is_known_by_its_repository(#[case] image: &str, #[case] expected: bool) {
        assert_eq!(is_exporter(&ImageRef::parse(image)), expected);
    }

    #[test]
    fn without_a_program_the_package_is_named() {
        let refused = build_stand_in("oliver006/redis_exporter", None).expect_err("nothing");
        assert!(
            refused.to_string().contains("apt-get install prometheus-redis-exporter"),
            "{refused}"
        );
    }
}
