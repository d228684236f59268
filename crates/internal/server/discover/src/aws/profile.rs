//! The shared configuration and credentials files.
use std::{collections::BTreeMap, path::PathBuf};

use super::ini::{self, Section};
use crate::{
    Environment, Error, Result,
    environment::{NOT_UTF8, read_commented},
};

const DEFAULT: &str = "default";

/// The settings of all profiles.
pub(super) struct Profiles {
    /// `AWS_PROFILE`.
    pub(super) name: String,
    /// Sections `[default]`, `[profile NAME]` and `[services NAME]`.
    config: BTreeMap<String, Section>,
    /// Sections `[NAME]`.
    credentials: BTreeMap<String, Section>,
}

impl Profiles {
    /// Reads both files. A file that cannot be read counts as empty, as in the SDKs.
    pub(super) async fn read(environment: &Environment) -> Result<Self> {
        let name = environment.get("AWS_PROFILE").or_else(|| environment.get("AWS_DEFAULT_PROFILE"));
        Ok(Self {
            name: name.unwrap_or(DEFAULT).to_owned(),
            config: sections(environment, "AWS_CONFIG_FILE", "~/.aws/config").await?,
            credentials: sections(environment, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials").await?,
        })
    }

    /// Returns a setting of a profile. The credentials file wins.
    pub(super) fn get(&self, profile: &str, key: &str) -> Option<&str> {
        self.sections_of(profile).find_map(|section| value(section, key))
    }

    /// Returns a setting of the profile that `AWS_PROFILE` selects.
    pub(super) fn selected(&self, key: &str) -> Option<&str> {
        self.get(&self.name, key)
    }

    /// True if `AWS_PROFILE` names a profile that neither file has.
    pub(super) fn lacks_selected(&self) -> bool {
        self.name != DEFAULT && self.sections_of(&self.name).next().is_none()
    }

    /// Returns the selected profile's endpoint for a service: from its section of services, or else its endpoint for all services.
    pub(super) fn endpoint(&self, service: &str) -> Option<&str> {
        let services = self.selected("services").and_then(|name| self.config.get(&format!("services {name}")));
        let own = services.and_then(|section| value(section, &format!("{service}.endpoint_url")));
        own.or_else(|| self.selected("endpoint_url"))
    }

    /// In the configuration file only the default profile may omit the word `profile`, and the section with that word replaces it.
    fn sections_of(&self, profile: &str) -> impl Iterator<Item = &Section> {
        let bare = self.config.get(DEFAULT).filter(|_| profile == DEFAULT);
        self.credentials.get(profile).into_iter().chain(self.config.get(&format!("profile {profile}")).or(bare))
    }
}

fn value<'s>(section: &'s Section, key: &str) -> Option<&'s str> {
    section.get(key).map(String::as_str).filter(|value| !value.is_empty())
}

async fn sections(environment: &Environment, variable: &str, usual: &str) -> Result<BTreeMap<String, Section>> {
    let written = environment.get(variable).unwrap_or(usual);
    let path =
        written.strip_prefix("~/").map_or_else(|| Some(PathBuf::from(written)), |path| environment.in_home(path));
    let Some(path) = path else { return Ok(BTreeMap::new()) };
    let text = read_commented(path).await.unwrap_or_default();
    let sections = ini::parse(&text);
    let settings = sections.values().flatten().flat_map(|(key, value)| [key, value]);
    // UTF-16 without a byte-order mark has zero bytes, and would seem to have no profiles.
    if text.contains('\0') || sections.keys().chain(settings).any(|text| text.contains(char::REPLACEMENT_CHARACTER)) {
        return Err(Error::new(format!("{written} {NOT_UTF8}")));
    }
    Ok(sections)
}
