//! Amazon Web Services: instances of EC2 and tasks of ECS. `proconsul login` uses the credentials and the signatures too.
mod credentials; // the chain of sources of credentials
mod ec2; // instances
mod ecs; // tasks
pub(crate) mod ini; // the syntax of the shared files
mod metadata; // the metadata services of instances and containers
mod profile; // the shared configuration and credentials files
mod sign; // Signature Version 4

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use proconsul_http_client::bounded::Method;
use roxmltree::{Document, Node};
use url::Url;

use self::profile::Profiles;
pub use self::{credentials::Credentials, sign::Post};
use crate::{
    Environment, Error, Result,
    entry::Arguments,
    environment::read_commented,
    http::{self, Http},
};

/// Deepest nesting of an XML response. The parser is recursive.
const XML_DEPTH_MAX: usize = 32;

/// Error of a signature's time from which on AWS's SDKs take a rejection for a wrong clock.
const CLOCK_SKEW_MIN: Duration = Duration::from_secs(4 * 60);

/// A group of regions, with its own domains and accounts.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Partition {
    prefix: &'static str,
    /// Domain of its endpoints.
    pub domain: &'static str,
    dual_stack_domain: &'static str,
    /// Host of its IAM.
    pub iam_host: &'static str,
    /// Region for which requests to its IAM are signed.
    pub iam_region: &'static str,
}

impl Partition {
    const STANDARD: Self = Self {
        prefix: "",
        domain: "amazonaws.com",
        dual_stack_domain: "api.aws",
        iam_host: "iam.amazonaws.com",
        iam_region: "us-east-1",
    };
    const OTHERS: [Self; 7] = [
        Self {
            prefix: "cn-",
            domain: "amazonaws.com.cn",
            dual_stack_domain: "api.amazonwebservices.com.cn",
            iam_host: "iam.cn-north-1.amazonaws.com.cn",
            iam_region: "cn-north-1",
        },
        Self { prefix: "us-gov-", iam_host: "iam.us-gov.amazonaws.com", iam_region: "us-gov-west-1", ..Self::STANDARD },
        Self::isolated("us-iso-", "c2s.ic.gov", "api.aws.ic.gov", "iam.us-iso-east-1.c2s.ic.gov", "us-iso-east-1"),
        Self::isolated(
            "us-isob-",
            "sc2s.sgov.gov",
            "api.aws.scloud",
            "iam.us-isob-east-1.sc2s.sgov.gov",
            "us-isob-east-1",
        ),
        Self::isolated(
            "us-isof-",
            "csp.hci.ic.gov",
            "api.aws.hci.ic.gov",
            "iam.us-isof-south-1.csp.hci.ic.gov",
            "us-isof-south-1",
        ),
        Self::isolated(
            "eu-isoe-",
            "cloud.adc-e.uk",
            "api.cloud-aws.adc-e.uk",
            "iam.eu-isoe-west-1.cloud.adc-e.uk",
            "eu-isoe-west-1",
        ),
        Self::isolated(
            "eusc-de-",
            "amazonaws.eu",
            "api.amazonwebservices.eu",
            "iam.eusc-de-east-1.amazonaws.eu",
            "eusc-de-east-1",
        ),
    ];

    const fn isolated(
        prefix: &'static str,
        domain: &'static str,
        dual_stack_domain: &'static str,
        iam_host: &'static str,
        iam_region: &'static str,
    ) -> Self {
        Self { prefix, domain, dual_stack_domain, iam_host, iam_region }
    }

    /// Returns the partition of a region.
    pub fn of(region: &str) -> Self {
        Self::OTHERS.into_iter().find(|partition| region.starts_with(partition.prefix)).unwrap_or(Self::STANDARD)
    }
}

/// Returns the region that the variables or the profile name.
///
/// # Errors
/// A shared file is no valid text.
pub async fn configured_region(environment: &Environment) -> std::result::Result<Option<String>, Error> {
    Ok(region_of(environment, &Profiles::read(environment).await?))
}

/// Finds credentials as the AWS SDKs do: in the variables, by a web identity, in the profile, of the container, or of the instance.
///
/// # Errors
/// There are none, or the first source that is configured has failed.
pub async fn find_credentials(environment: &Environment, region: &str) -> std::result::Result<Credentials, Error> {
    let aws = Aws { region: region.to_owned(), ..Aws::new(environment).await? };
    let too_slow = |_| Error::new(format!("no credentials were found within {:?}", crate::LOOKUP_TIME_MAX));
    tokio::time::timeout(crate::LOOKUP_TIME_MAX, Box::pin(credentials::find(&aws))).await.map_err(too_slow)?
}

pub(crate) fn check(arguments: &Arguments) -> Result<()> {
    arguments.get("tag_key").map(drop).ok_or_else(|| Error::new("the provider aws needs tag_key and tag_value"))
}

pub(crate) async fn addresses(arguments: &Arguments, environment: &Environment) -> Result<Vec<String>> {
    let mut aws = Aws::new(environment).await?;
    aws.region = match arguments.get("region") {
        Some(region) => region.to_owned(),
        // The machine's own region comes first, as in Consul, which knows no other default.
        None => match metadata::region(&aws).await {
            Ok(region) => region,
            Err(cause) => region_of(environment, &aws.profiles)
                .ok_or_else(|| cause.during("the entry has no region=…, and the metadata service gave none"))?,
        },
    };
    let credentials = match arguments.get("access_key_id").zip(arguments.get("secret_access_key")) {
        Some((id, secret)) => Credentials::new(id, secret, arguments.get("session_token")),
        None => Box::pin(credentials::find(&aws)).await?,
    };
    let service = if arguments.get("service") == Some("ecs") { "ecs" } else { "ec2" };
    let url = arguments.get("endpoint").map_or_else(|| aws.endpoint(service), |endpoint| http::url(endpoint, &[]))?;
    let api = Api { aws: &aws, service, url, credentials };
    if service == "ecs" { ecs::addresses(&api, arguments).await } else { ec2::addresses(&api, arguments).await }
}

fn region_of(environment: &Environment, profiles: &Profiles) -> Option<String> {
    let in_variables = environment.get("AWS_REGION").or_else(|| environment.get("AWS_DEFAULT_REGION"));
    in_variables.or_else(|| profiles.selected("region")).map(str::to_owned)
}

/// The settings of one lookup.
pub(crate) struct Aws<'e> {
    http: Http<'e>,
    profiles: Profiles,
    pub(crate) region: String,
}

impl<'e> Aws<'e> {
    pub(crate) async fn new(environment: &'e Environment) -> Result<Self> {
        let profiles = Profiles::read(environment).await?;
        let roots = match environment.get("AWS_CA_BUNDLE").or_else(|| profiles.selected("ca_bundle")) {
            Some(file) => Some(read_commented(file).await?),
            None => None,
        };
        let mut aws =
            Self { http: Http::new(environment, http::trust(roots.as_deref())?)?, profiles, region: String::new() };
        if let Some(attempts @ 1..) = aws.setting("max_attempts").and_then(|number| number.parse().ok()) {
            aws.http.attempts_max = attempts;
        }
        Ok(aws)
    }

    /// Returns a setting such as `max_attempts`: from the variable `AWS_MAX_ATTEMPTS`, or else from the profile.
    fn setting(&self, name: &str) -> Option<&str> {
        self.variable(name).or_else(|| self.profiles.selected(name))
    }

    fn variable(&self, setting: &str) -> Option<&str> {
        self.http.environment.get(&format!("AWS_{}", setting.to_ascii_uppercase()))
    }

    fn is_true(&self, name: &str) -> bool {
        self.setting(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn endpoint(&self, service: &str) -> Result<Url> {
        let in_variables = self.variable(&format!("endpoint_url_{service}")).or_else(|| self.variable("endpoint_url"));
        let configured = in_variables.or_else(|| self.profiles.endpoint(service));
        if let Some(endpoint) = configured.filter(|_| !self.is_true("ignore_configured_endpoint_urls")) {
            return http::url(endpoint, &[]);
        }
        let region = &self.region;
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(Error::new("the region is invalid: write a name such as eu-west-1"));
        }
        let partition = Partition::of(region);
        let domain =
            if self.is_true("use_dualstack_endpoint") { partition.dual_stack_domain } else { partition.domain };
        // In GovCloud, the ordinary endpoints of EC2 and STS are the FIPS endpoints.
        let has_fips_host = service == "ecs" || !region.starts_with("us-gov-");
        let fips = if has_fips_host && self.is_true("use_fips_endpoint") { "-fips" } else { "" };
        http::url(&format!("https://{service}{fips}.{region}.{domain}"), &[])
    }
}

/// A service, with the credentials to call it.
struct Api<'a> {
    aws: &'a Aws<'a>,
    service: &'static str,
    url: Url,
    credentials: Credentials,
}

impl Api<'_> {
    /// Sends a signed POST. If it fails and the server's `Date` shows that this machine's clock is wrong, it is signed and sent again.
    async fn call(&self, body: String, headers: BTreeMap<&'static str, String>) -> Result<String> {
        let http = &self.aws.http;
        let post = Post::new(self.url.to_string(), self.service, &self.aws.region, body, headers);
        let mut may_repeat = true;
        loop {
            let skew = http.clock_skew_secs();
            let shift = Duration::from_secs(skew.unsigned_abs());
            let time = if skew < 0 { SystemTime::now() - shift } else { SystemTime::now() + shift };
            let headers = post.signed(&self.credentials, time).await?;
            let request = http.request(Method::POST, self.url.clone()).body(post.body.clone());
            let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
            match http.text(request).await {
                Err(_) if may_repeat && http.clock_skew_secs().abs_diff(skew) > CLOCK_SKEW_MIN.as_secs() => {
                    let seconds = http.clock_skew_secs();
                    tracing::warn!(
                        seconds,
                        "AWS's clock differs from this machine's; requests are signed with AWS's time"
                    );
                    may_repeat = false;
                }
                outcome => return outcome,
            }
        }
    }

    /// Calls an action of a service that takes a form and returns XML.
    async fn query(&self, pairs: &[(&str, &str)]) -> Result<String> {
        self.call(http::form(pairs), BTreeMap::new()).await
    }
}

pub(crate) fn xml(text: &str) -> Result<Document<'_>> {
    let mut depth = 0_usize;
    for tag in text.split('<').skip(1) {
        let is_empty_element = tag.trim_end().strip_suffix("/>").is_some_and(|rest| !rest.contains('>'));
        match tag.as_bytes().first() {
            Some(b'/') => depth = depth.saturating_sub(1),
            // Inside an element, a comment or an instruction could hide end tags from this count.
            Some(b'!' | b'?') if depth > 0 => depth = usize::MAX,
            Some(b'!' | b'?') => {}
            _ => depth += usize::from(!is_empty_element),
        }
        if depth > XML_DEPTH_MAX {
            return Err(Error::new("the response is nested too deeply, or has comments"));
        }
    }
    Document::parse(text).map_err(|_| Error::new("the response is no XML"))
}

/// Returns the elements at a path of names, such as `instancesSet/item`.
fn elements<'d, 't>(from: Node<'d, 't>, path: &str) -> Vec<Node<'d, 't>> {
    path.split('/').fold(vec![from], |parents, name| {
        parents.iter().flat_map(Node::children).filter(|child| child.tag_name().name() == name).collect()
    })
}

/// Returns the texts at a path that are not empty.
fn texts<'d>(from: Node<'d, '_>, path: &str) -> Vec<&'d str> {
    elements(from, path).iter().filter_map(Node::text).map(str::trim).filter(|text| !text.is_empty()).collect()
}
