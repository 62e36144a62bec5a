//! The Helm settings that apply to every chart of a run, such as `--set` and `--release-name`.

use redis_conformance_base::trust::Trust;
use redis_conformance_images::{cache, mapped::redis_patterns};
use redis_conformance_manifest::{ChartOptions, GivenSecrets, LoadOptions};
use redis_conformance_plan::config_file::Config;
use std::path::PathBuf;

/// The Helm settings that the user gave, as flags or in the config file.
#[derive(Clone, Debug, Default)]
pub struct ChartSettings {
    /// The values of `--set`.
    pub set: Vec<String>,
    pub chart_version: Option<String>,
    pub release_name: Option<String>,
    pub release_namespace: Option<String>,
    /// The values of `--release`.
    pub releases: Vec<String>,
    /// The only releases that `gate` renders when it compares two versions. Empty means all.
    pub rendered_releases: Vec<String>,
    /// Recognises the secrets among these settings, so that they can be redacted.
    pub secrets: GivenSecrets,
}

impl ChartSettings {
    /// Returns the options for reading manifests with the files of `--values` and `--with`.
    pub fn load_options(
        &self,
        values_files: &[PathBuf],
        with_files: &[PathBuf],
        config: &Config,
        trust: Trust,
    ) -> LoadOptions {
        let redis_images = redis_patterns(&config.images, trust.root());
        let charts = self.chart_options(values_files, with_files, config);
        LoadOptions { redis_images, ..LoadOptions::new(charts, trust) }
    }

    fn chart_options(
        &self,
        values_files: &[PathBuf],
        with_files: &[PathBuf],
        config: &Config,
    ) -> ChartOptions {
        let Self {
            set,
            chart_version,
            release_name,
            release_namespace,
            releases,
            rendered_releases: rendered,
            secrets,
        } = self.clone();
        let chart_cache = cache().ok().map(|image_cache| image_cache.with_file_name("charts"));

        ChartOptions {
            values: values_files.to_vec(),
            set,
            version: chart_version,
            name: release_name,
            namespace: release_namespace,
            only: releases,
            rendered,
            with: with_files.to_vec(),
            offline: config.registries.offline,
            cache: chart_cache,
            secrets,
        }
    }

    /// Returns the settings as command-line arguments. Set `redact_secrets` if the arguments will
    /// be shown, for example in a report.
    pub fn arguments(&self, redact_secrets: bool) -> Vec<String> {
        let mut arguments = Vec::new();
        for setting in &self.set {
            let setting =
                if redact_secrets { self.secrets.redacted(setting) } else { setting.clone() };
            arguments.extend(["--set".to_owned(), setting]);
        }

        let optional_flags = [
            ("--version", &self.chart_version),
            ("--release-name", &self.release_name),
            ("--release-namespace", &self.release_namespace),
        ];
        for (flag, value) in optional_flags {
            if let Some(value) = value {
                arguments.extend([flag.to_owned(), value.clone()]);
            }
        }

        for release in &self.releases {
            arguments.extend(["--release".to_owned(), release.clone()]);
        }
        arguments
    }
}
