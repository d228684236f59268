//! Instances of Google Compute Engine that have a network tag or a label.
mod credentials; // files of credentials

use std::path::PathBuf;

use futures_util::future::try_join_all;
use proconsul_http_client::bounded::{RequestBuilder, Trust};
use serde_json::Value;

use crate::{
    Environment, Error, Result,
    entry::Arguments,
    environment::read,
    http::{self, Http, METADATA_TIME_MAX, METADATA_URL, items, text},
};

const COMPUTE_URL: &str = "https://compute.googleapis.com/compute/v1/";

/// The parts of an instance that are read. A whole instance includes its start-up scripts.
const INSTANCE_FIELDS: &str = "items(tags/items,labels,networkInterfaces/networkIP),nextPageToken";

/// Zones whose instances are listed at a time.
const ZONES_AT_ONCE: usize = 8;

pub(crate) fn check(arguments: &Arguments) -> Result<()> {
    match ["tag_value", "label_key", "label_value"].map(|key| arguments.get(key).is_some()) {
        [_, true, true] | [true, false, false] => Ok(()),
        _ => Err(Error::new("the provider gce needs tag_value, or label_key with label_value, or all three")),
    }
}

pub(crate) async fn addresses(arguments: &Arguments, environment: &Environment) -> Result<Vec<String>> {
    let http = Http::new(environment, Trust::System)?;
    let project = match arguments.get("project_name") {
        Some(project) => project.to_owned(),
        None => {
            let project = http.text(metadata(&http, &["project", "project-id"])?).await;
            project
                .map_err(|cause| cause.during("the entry has no project_name=…, and the metadata server gave none"))?
        }
    };
    let compute = Compute { token: token(&http, arguments).await?, http: &http, project: project.trim() };
    let filter = arguments.get("zone_pattern").map(|pattern| format!("name eq {pattern}"));
    let zones =
        compute.list(&["zones"], filter.as_deref().map(|filter| ("filter", filter)), |zone| text(&zone["name"]));
    let zones = zones.await.map_err(|cause| cause.during("compute.zones.list"))?;
    let mut found = Vec::new();
    for batch in zones.chunks(ZONES_AT_ONCE) {
        let lists: Vec<_> = batch.iter().map(|zone| compute.instances(zone, arguments)).collect();
        found.extend(try_join_all(lists).await?.into_iter().flatten());
    }
    Ok(found)
}

struct Compute<'a> {
    http: &'a Http<'a>,
    project: &'a str,
    token: String,
}

impl Compute<'_> {
    async fn instances(&self, zone: &str, arguments: &Arguments) -> Result<Vec<String>> {
        let path = ["zones", zone, "instances"];
        let found = self.list(&path, Some(("fields", INSTANCE_FIELDS)), |instance| address(instance, arguments)).await;
        found.map_err(|cause| cause.during("compute.instances.list"))
    }

    /// Collects a text of each item, from all pages.
    async fn list(
        &self,
        path: &[&str],
        parameter: Option<(&str, &str)>,
        select: impl Fn(&Value) -> Option<&str>,
    ) -> Result<Vec<String>> {
        let base = self.http.environment.get("CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE").unwrap_or(COMPUTE_URL);
        let first = http::url(base, &[&["projects", self.project], path].concat())?;
        let mut all = Vec::new();
        let mut token: Option<String> = None;
        loop {
            let mut url = first.clone();
            url.query_pairs_mut().extend_pairs(parameter).extend_pairs(token.iter().map(|token| ("pageToken", token)));
            let page = self.http.json(self.http.get(url).bearer_auth(&self.token)).await?;
            all.extend(items(&page["items"]).iter().filter_map(&select).map(str::to_owned));
            token = text(&page["nextPageToken"]).map(str::to_owned);
            if token.is_none() {
                return Ok(all);
            }
        }
    }
}

fn address<'v>(instance: &'v Value, arguments: &Arguments) -> Option<&'v str> {
    let has_tag = |wanted| items(&instance["tags"]["items"]).iter().any(|tag| text(tag) == Some(wanted));
    let has_label = |key: &str| text(&instance["labels"][key]) == arguments.get("label_value");
    let is_wanted = arguments.get("tag_value").is_none_or(has_tag) && arguments.get("label_key").is_none_or(has_label);
    text(&instance["networkInterfaces"][0]["networkIP"]).filter(|_| is_wanted)
}

fn metadata(http: &Http<'_>, path: &[&str]) -> Result<RequestBuilder> {
    let base =
        http.environment.get("GCE_METADATA_HOST").map_or(METADATA_URL.to_owned(), |host| format!("http://{host}"));
    let url = http::url(&base, &[&["computeMetadata", "v1"], path].concat())?;
    Ok(http.get(url).header("Metadata-Flavor", "Google").timeout(METADATA_TIME_MAX))
}

/// Gets an access token by Google's application default credentials.
async fn token(http: &Http<'_>, arguments: &Arguments) -> Result<String> {
    let environment = http.environment;
    let named = arguments.get("credentials_file").or_else(|| environment.get("GOOGLE_APPLICATION_CREDENTIALS"));
    let of_gcloud = || environment.in_home(".config/gcloud/application_default_credentials.json");
    let Some(file) = named.map(PathBuf::from).or_else(|| of_gcloud().filter(|file| file.exists())) else {
        let token = http.access_token(metadata(http, &["instance", "service-accounts", "default", "token"])?).await;
        return token
            .map_err(|cause| cause.during("there is no credentials_file, and the metadata server gave no token"));
    };
    let during = |cause: Error| cause.during(&format!("the credentials in {}", file.display()));
    Box::pin(credentials::token(environment, &read(&file).await?)).await.map_err(during)
}
