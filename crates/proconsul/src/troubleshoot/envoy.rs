//! What Envoy's admin listener shows: its configuration, endpoints, certificates and counters. Nothing is changed there.
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;
use time::OffsetDateTime;

use super::REQUEST_TIME_MAX;
use crate::api::{Client, Fields, HttpError, Request, Settings, without_port};

/// The statistics that a diagnosis uses.
const STATS: &str = "update_rejected|upstream_cx_connect_fail|connected_state|cx_protocol_error|rq_2xx|rq_502|\
    ssl.handshake|ssl.fail_verify|ssl.connection_error";

/// The pages of one Envoy. Any of them may have any shape, so a missing part reads as empty.
#[derive(Clone, Default)]
pub(super) struct Envoy {
    /// `/config_dump`. It has the proxy's ACL token, and must not be printed.
    pub(super) config: Value,
    /// `/clusters`.
    pub(super) clusters: Value,
    /// `/certs`.
    pub(super) certificates: Value,
    pub(super) stats: BTreeMap<String, u64>,
}

/// What a TLS context trusts, and the SDS secrets that it lacks.
#[derive(Default)]
pub(super) struct Trust {
    /// The roots in PEM.
    pub(super) roots: String,
    pub(super) missing_secrets: BTreeSet<String>,
}

impl Envoy {
    pub(super) async fn read(address: &str) -> Result<Self> {
        let mut envoy = Self::read_config(address).await?;
        let client = client(address)?;
        envoy.clusters = page(&client, Request::get("/clusters").with("format", "json")).await?;
        envoy.certificates = page(&client, Request::get("/certs")).await?;
        let stats = page(&client, Request::get("/stats").with("format", "json").with("filter", STATS)).await?;
        let counter = |stat: &Value| Some((stat["name"].as_str()?.to_owned(), stat["value"].as_u64()?));
        envoy.stats = stats["stats"].items().iter().filter_map(counter).collect();
        Ok(envoy)
    }

    /// Reads only the configuration.
    pub(super) async fn read_config(address: &str) -> Result<Self> {
        let config = page(&client(address)?, Request::get("/config_dump")).await?;
        ensure!(config["configs"].is_array(), "{address} is not the admin listener of an Envoy");
        Ok(Self { config, ..Self::default() })
    }

    fn section(&self, name: &str) -> &Value {
        let suffix = format!(".{name}ConfigDump");
        self.config["configs"].items().iter().find(|it| it["@type"].text().ends_with(&suffix)).unwrap_or(&Value::Null)
    }

    /// Envoy's `node`, whose `id` is the proxy's service ID.
    pub(super) fn node(&self) -> &Value {
        &self.section("Bootstrap")["bootstrap"]["node"]
    }

    /// The service for which the proxy acts. Intentions go by the name in its certificate.
    pub(super) fn service(&self) -> String {
        let names = self.certificates("cert_chain").flat_map(|leaf| leaf["subject_alt_names"].items());
        let mut services = names.filter_map(|name| Some(name["uri"].as_str()?.rsplit_once("/svc/")?.1));
        services.find(|name| !name.contains('%')).unwrap_or(self.node()["cluster"].text()).to_owned()
    }

    /// The listeners that came by xDS, each with its states.
    pub(super) fn listeners(&self) -> &[Value] {
        self.section("Listeners")["dynamic_listeners"].items()
    }

    /// The filter chains of the active listeners with this ID, which is a listener's name without its address.
    pub(super) fn filter_chains(&self, id: &str) -> Vec<&Value> {
        let prefix = format!("{id}:");
        let named = self.listeners().iter().filter(|it| it["name"] == id || it["name"].text().starts_with(&prefix));
        named.flat_map(|listener| listener["active_state"]["listener"]["filter_chains"].items()).collect()
    }

    pub(super) fn route(&self, name: &str) -> Option<&Value> {
        let routes = self.section("Routes")["dynamic_route_configs"].items().iter();
        routes.map(|it| &it["route_config"]).find(|route| route["name"] == name)
    }

    /// Returns a cluster that is in use.
    pub(super) fn cluster(&self, name: &str) -> Option<&Value> {
        self.cluster_in("dynamic_active_clusters", name).or_else(|| self.cluster_in("static_clusters", name))
    }

    /// Returns a cluster that waits for its endpoints or secrets.
    pub(super) fn warming_cluster(&self, name: &str) -> Option<&Value> {
        self.cluster_in("dynamic_warming_clusters", name)
    }

    fn cluster_in(&self, list: &str, name: &str) -> Option<&Value> {
        self.section("Clusters")[list].items().iter().map(|it| &it["cluster"]).find(|cluster| cluster["name"] == name)
    }

    /// The members of an aggregate cluster, which implements failover. Other clusters have none.
    pub(super) fn members(&self, name: &str) -> Vec<String> {
        self.cluster(name)
            .map(|cluster| cluster["cluster_type"]["typed_config"]["clusters"].texts())
            .unwrap_or_default()
    }

    /// The endpoints of a cluster.
    pub(super) fn hosts(&self, cluster: &str) -> &[Value] {
        let status = self.clusters["cluster_statuses"].items().iter().find(|status| status["name"] == cluster);
        status.map_or(&[], |status| status["host_statuses"].items())
    }

    /// The certificates of all TLS contexts, inline or by SDS: the leaves for `cert_chain`, and the roots for `ca_cert`.
    pub(super) fn certificates(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.certificates["certificates"].items().iter().flat_map(move |context| context[kind].items())
    }

    /// The sum of the counters with this ending.
    pub(super) fn total(&self, ending: &str) -> u64 {
        let values = self.stats.iter().filter(|(name, _)| name.ends_with(ending)).map(|(_, value)| *value);
        values.fold(0, u64::saturating_add)
    }

    /// The sum of a cluster's counters whose names begin with `stat`.
    pub(super) fn cluster_total(&self, cluster: &str, stat: &str) -> u64 {
        let own = self.cluster(cluster).and_then(|it| it["alt_stat_name"].as_str()).unwrap_or(cluster);
        let prefix = format!("cluster.{}.{stat}", own.replace(':', "_"));
        let values = self.stats.iter().filter(|(name, _)| name.starts_with(&prefix)).map(|(_, value)| *value);
        values.fold(0, u64::saturating_add)
    }

    /// Collects the roots of a transport socket, which has them inline or names an SDS secret. The JSON parser limits the depth.
    pub(super) fn add_trust(&self, part: &Value, trust: &mut Trust) {
        part.items().iter().for_each(|item| self.add_trust(item, trust));
        for (key, value) in part.as_object().into_iter().flatten() {
            match key.as_str() {
                "validation_context_sds_secret_config" => self.add_secret(value, trust),
                "tls_certificate_sds_secret_configs" => value.items().iter().for_each(|it| self.add_secret(it, trust)),
                "trusted_ca" | "trust_bundle" => add_pem(value, trust),
                _ => self.add_trust(value, trust),
            }
        }
    }

    fn add_secret(&self, reference: &Value, trust: &mut Trust) {
        let secrets = self.section("Secrets");
        let mut ready = ["dynamic_active_secrets", "static_secrets"].into_iter().flat_map(|list| secrets[list].items());
        let Some(found) = ready.find(|secret| secret["name"] == reference["name"]) else {
            trust.missing_secrets.insert(reference["name"].text().to_owned());
            return;
        };
        let context = &found["secret"]["validation_context"];
        add_pem(&context["trusted_ca"], trust);
        for domain in context["custom_validator_config"]["typed_config"]["trust_domains"].items() {
            add_pem(&domain["trust_bundle"], trust);
        }
    }
}

fn add_pem(source: &Value, trust: &mut Trust) {
    trust.roots += source["inline_string"].text();
    trust.roots += &String::from_utf8_lossy(&source["inline_bytes"].decoded().unwrap_or_default());
}

/// Whether Envoy sends traffic to an endpoint. The endpoints of static and DNS clusters may have no status from the catalog.
pub(super) fn is_healthy(host: &Value) -> bool {
    let status = &host["health_status"];
    matches!(status["eds_health_status"].text(), "HEALTHY" | "DEGRADED" | "UNKNOWN" | "")
        && status["failed_outlier_check"] != true
        && status["failed_active_health_check"] != true
}

/// Whether a certificate of `/certs` has expired.
pub(super) fn is_expired(certificate: &Value, now: &str) -> bool {
    certificate["expiration_time"].as_str().is_some_and(|end| end < now)
}

/// The time in the form of `/certs`, in which the order of the texts is the order of the times.
pub(super) fn now() -> String {
    let now = OffsetDateTime::now_utc();
    let (hour, minute, second) = now.to_hms();
    format!("{:04}-{:02}-{:02}T{hour:02}:{minute:02}:{second:02}Z", now.year(), u8::from(now.month()), now.day())
}

/// Returns a client that sends neither the ACL token nor a client certificate.
fn client(address: &str) -> Result<Client> {
    let invalid = || format!("Invalid Envoy Admin endpoint {address:?}: write HOST:PORT");
    ensure!(without_port(address).1.is_some(), invalid());
    Ok(Client::new(Settings::of_url(address).with_context(invalid)?)?.within(REQUEST_TIME_MAX))
}

async fn page(client: &Client, request: Request) -> Result<Value> {
    client.json(request).await.map_err(|error| {
        let cause = match error {
            HttpError::NotJson(_) => "the response is not JSON".to_owned(),
            // The client's advice in brackets is about agents.
            other => other.to_string().split(" (is an agent").next().unwrap_or_default().to_owned(),
        };
        anyhow!("cannot connect to Envoy: {cause} (its admin listener is at the -admin-bind of `connect envoy`)")
    })
}
