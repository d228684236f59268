//! The shared configuration and credentials files.
use std::{collections::BTreeMap, path::PathBuf};

use crate::{Environment, environment::read};

/// The settings of all profiles.
#[derive(Default)]
pub(super) struct Profiles {
    /// `AWS_PROFILE`.
    pub(super) name: String,
    /// Values by profile and key.
    settings: BTreeMap<String, BTreeMap<String, String>>,
}

impl Profiles {
    /// Reads both files. The credentials file wins; a file that cannot be read counts as empty, as in the SDKs.
    pub(super) async fn read(environment: &Environment) -> Self {
        let name = environment.get("AWS_PROFILE").or_else(|| environment.get("AWS_DEFAULT_PROFILE"));
        let mut profiles = Self { name: name.unwrap_or("default").to_owned(), ..Self::default() };
        for (variable, usual) in
            [("AWS_CONFIG_FILE", ".aws/config"), ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")]
        {
            if let Some(path) = environment.get(variable).map(PathBuf::from).or_else(|| environment.in_home(usual)) {
                profiles.add(&read(path).await.unwrap_or_default());
            }
        }
        profiles
    }

    fn add(&mut self, file: &str) {
        let mut profile = "";
        for line in file.lines().map(without_comment) {
            if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                profile = section.trim().strip_prefix("profile ").unwrap_or(section).trim();
            } else if let Some((key, value)) = line.split_once('=') {
                let settings = self.settings.entry(profile.to_owned()).or_default();
                settings.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
            }
        }
    }

    pub(super) fn get(&self, profile: &str, key: &str) -> Option<&str> {
        self.settings.get(profile)?.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns a setting of the profile that `AWS_PROFILE` selects.
    pub(super) fn selected(&self, key: &str) -> Option<&str> {
        self.get(&self.name, key)
    }
}

/// Removes a comment, which begins a line or follows white space.
fn without_comment(line: &str) -> &str {
    let mut marks = line.match_indices(['#', ';']).map(|(at, _)| &line[..at]);
    marks.find(|before| before.is_empty() || before.ends_with([' ', '\t'])).unwrap_or(line).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_read_from_its_profile_only() {
        let mut profiles = Profiles::default();
        profiles.add("[default]\nregion = a # b\n# region = x\n[profile b]\noutput=json\n[c]\nregion=c#d");
        let found = ["default", "b", "c", "d"].map(|profile| profiles.get(profile, "region"));
        assert_eq!(found, [Some("a"), None, Some("c#d"), None]);
    }
}
