//! The exporter of metrics that nearly everybody puts beside a Redis: this machine's own, as its
//! image has it.

use super::{Image, base, lacking, reference::repository};
use crate::{manifest::ImageRef, targets::Unsupported};
use std::{collections::BTreeMap, path::PathBuf};

/// The program's name on this machine.
pub(super) const PROGRAM: &str = "prometheus-redis-exporter";
/// The image's user and group.
const USER: u32 = 59000;

/// Whether it is the exporter's image, by whatever registry.
pub(super) fn is_exporter(image: &ImageRef) -> bool {
    repository(image) == "oliver006/redis_exporter"
}

/// The image around the program: it lies at the root and takes everything from its environment.
///
/// # Errors
/// Unsupported, with the remedy, where there is no program.
pub(super) fn exporter(image: &str, program: Option<PathBuf>) -> Result<Image, Unsupported> {
    let Some(program) = program else {
        return Err(lacking(
            image,
            format!("there is no {PROGRAM} in PATH (Debian, Ubuntu: apt-get install {PROGRAM})"),
        ));
    };
    let name = "/redis_exporter".to_owned();
    Ok(Image {
        programs: BTreeMap::from([(name.clone(), program)]),
        entrypoint: vec![name],
        user: (USER, USER),
        ..base()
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
        let refused = exporter("oliver006/redis_exporter", None).expect_err("nothing");
        assert!(
            refused.to_string().contains("apt-get install prometheus-redis-exporter"),
            "{refused}"
        );
    }
}
