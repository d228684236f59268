//! Network interfaces of Microsoft Azure that have a tag, or belong to a scale set.
use proconsul_http_client::bounded::Trust;

use crate::{
    Environment, Error, Result,
    entry::Arguments,
    environment::read,
    http::{self, Http, METADATA_TIME_MAX, METADATA_URL, items, text},
};

const MANAGEMENT_URL: &str = "https://management.azure.com/";
const AUTHORITY_URL: &str = "https://login.microsoftonline.com/";

/// The newest version of the network API that has the interfaces of scale sets.
const API_VERSION: &str = "2018-10-01";

pub(crate) fn check(arguments: &Arguments) -> Result<()> {
    match ["tag_name", "tag_value", "resource_group", "vm_scale_set"].map(|key| arguments.get(key).is_some()) {
        [true, true, false, false] | [false, false, true, true] => Ok(()),
        _ => Err(Error::new(
            "the provider azure needs either tag_name and tag_value, or resource_group and vm_scale_set",
        )),
    }
}

pub(crate) async fn addresses(arguments: &Arguments, environment: &Environment) -> Result<Vec<String>> {
    let http = Http::new(environment, Trust::System)?;
    let subscription = setting(arguments, environment, "subscription_id", "SUBSCRIPTION_ID");
    let subscription = subscription.ok_or_else(|| Error::new("set subscription_id=…, or ARM_SUBSCRIPTION_ID"))?;
    let mut path = vec!["subscriptions", subscription];
    match arguments.get("resource_group").zip(arguments.get("vm_scale_set")) {
        Some((group, set)) => {
            path.extend(["resourceGroups", group, "providers", "microsoft.Compute", "virtualMachineScaleSets", set]);
        }
        None => path.extend(["providers", "Microsoft.Network"]),
    }
    path.push("networkInterfaces");
    let mut url = http::url(environment.get("ARM_ENDPOINT").unwrap_or(MANAGEMENT_URL), &path)?;
    url.query_pairs_mut().append_pair("api-version", API_VERSION);
    let origin = url.origin();
    let token = token(&http, arguments, &format!("{}/", origin.ascii_serialization())).await?;
    let mut found = Vec::new();
    loop {
        let page = http.json(http.get(url).bearer_auth(&token)).await;
        let page = page.map_err(|cause| cause.during("listing network interfaces"))?;
        for interface in items(&page["value"]) {
            if arguments.get("tag_name").is_none_or(|name| text(&interface["tags"][name]) == arguments.get("tag_value"))
            {
                let configurations = items(&interface["properties"]["ipConfigurations"]).iter();
                found.extend(
                    configurations.filter_map(|it| text(&it["properties"]["privateIPAddress"])).map(str::to_owned),
                );
            }
        }
        let Some(next) = text(&page["nextLink"]) else { return Ok(found) };
        url = http::url(next, &[])?;
        if url.origin() != origin {
            return Err(Error::new("the link to the next page leads to another server, which must not get the token"));
        }
    }
}

/// Returns an argument, or else the variable `ARM_…`, or else the variable `AZURE_…`.
fn setting<'a>(arguments: &'a Arguments, environment: &'a Environment, key: &str, variable: &str) -> Option<&'a str> {
    let in_variables =
        || ["ARM", "AZURE"].into_iter().find_map(|prefix| environment.get(&format!("{prefix}_{variable}")));
    arguments.get(key).or_else(in_variables)
}

/// Gets a token for `resource`: by a client secret, by a workload identity, or of the machine's managed identity.
async fn token(http: &Http<'_>, arguments: &Arguments, resource: &str) -> Result<String> {
    let environment = http.environment;
    let client = setting(arguments, environment, "client_id", "CLIENT_ID");
    let tenant = setting(arguments, environment, "tenant_id", "TENANT_ID");
    let secret = setting(arguments, environment, "secret_access_key", "CLIENT_SECRET");
    let token_file = environment.get("AZURE_FEDERATED_TOKEN_FILE");
    let Some((client, tenant)) = client.zip(tenant).filter(|_| secret.or(token_file).is_some()) else {
        let step = "tenant_id, client_id and secret_access_key are not all set, and no managed identity gave a token";
        return managed_identity(http, client, resource).await.map_err(|cause| cause.during(step));
    };
    let scope = format!("{resource}.default");
    let mut form = vec![("grant_type", "client_credentials"), ("client_id", client), ("scope", &scope)];
    let assertion;
    if let Some(secret) = secret {
        form.push(("client_secret", secret));
    } else {
        assertion = read(token_file.unwrap_or_default()).await?;
        form.push(("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"));
        form.push(("client_assertion", &assertion));
    }
    let authority = environment.get("AZURE_AUTHORITY_HOST").unwrap_or(AUTHORITY_URL);
    let request = http.post_form(http::url(authority, &[tenant, "oauth2", "v2.0", "token"])?, &form);
    http.access_token(request).await.map_err(|cause| cause.during("signing in to Microsoft Entra ID"))
}

/// `client` selects an identity that a user has assigned.
async fn managed_identity(http: &Http<'_>, client: Option<&str>, resource: &str) -> Result<String> {
    let variable = |name| http.environment.get(name);
    let (mut url, version, (header, value)) = match variable("IDENTITY_ENDPOINT").zip(variable("IDENTITY_HEADER")) {
        // App Service and Container Apps.
        Some((endpoint, secret)) => (http::url(endpoint, &[])?, "2019-08-01", ("X-Identity-Header", secret)),
        None => {
            let base = variable("AZURE_POD_IDENTITY_AUTHORITY_HOST").unwrap_or(METADATA_URL);
            (http::url(base, &["metadata", "identity", "oauth2", "token"])?, "2018-02-01", ("Metadata", "true"))
        }
    };
    url.query_pairs_mut()
        .extend_pairs([("api-version", version), ("resource", resource)])
        .extend_pairs(client.map(|client| ("client_id", client)));
    http.access_token(http.get(url).header(header, value).timeout(METADATA_TIME_MAX)).await
}
