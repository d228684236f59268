//! Calls to outside services, bounded in time, size and number.
mod trust; // accepted certificates

use std::{borrow::Cow, error::Error, io, time::Duration};

use proconsul_http_client::Proxies;
use proconsul_types::GoQuoted;
use reqwest::{
    Client, Method, Proxy, Request, StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER},
    redirect::Policy,
};
use tokio::{sync::Semaphore, time::timeout};
pub(crate) use trust::Trust;
use url::Url;

/// Longest time for one call, from the wait for its turn to the end of the answer.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(10);

/// Most calls of one validator at a time. Others wait.
pub const CALLS_MAX: usize = 32;

/// Longest body of an answer.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Most bytes of an answer that an error repeats.
const EXCERPT_BYTES_MAX: usize = 2048;

/// HTTP client of one auth method.
pub(crate) struct Http {
    client: Client,
    calls: Semaphore,
}

pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) content_type: String,
    /// `Retry-After`, if it is a number of seconds.
    pub(crate) retry_after: Option<Duration>,
    /// `max-age` of `Cache-Control`.
    pub(crate) max_age: Option<Duration>,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    /// Beginning of the body, for an error.
    pub(crate) fn excerpt(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.body.get(..EXCERPT_BYTES_MAX).unwrap_or(&self.body))
    }
}

impl Http {
    pub(crate) fn new(trust: Trust, redirects: fn() -> Policy) -> Result<Self, String> {
        let tls = trust.into_config().map_err(|error| error.to_string())?;
        let proxies = Proxies::read(|name| std::env::var(name).ok());
        let builder = Client::builder().use_preconfigured_tls(tls).redirect(redirects()).user_agent("proconsul");
        let client = builder.no_proxy().proxy(Proxy::custom(move |url| proxies.for_url(url).cloned())).build();
        Ok(Self { client: client.map_err(|error| error.to_string())?, calls: Semaphore::new(CALLS_MAX) })
    }

    pub(crate) async fn get(&self, url: &str) -> Result<Answer, String> {
        let unsupported = |scheme: &str| format!("Get {}: unsupported protocol scheme \"{scheme}\"", GoQuoted(url));
        match Url::parse(url) {
            Ok(url) if matches!(url.scheme(), "http" | "https") => self.send(Request::new(Method::GET, url)).await,
            Ok(url) => Err(unsupported(url.scheme())),
            Err(url::ParseError::RelativeUrlWithoutBase) => Err(unsupported("")),
            Err(error) => Err(format!("parse {}: {error}", GoQuoted(url))),
        }
    }

    /// Sends a GET or a POST. An answer of any status is a success.
    pub(crate) async fn send(&self, mut request: Request) -> Result<Answer, String> {
        // The builder moves a user and password from the URL, which errors show, into a header.
        let call =
            self.client.request(request.method().clone(), request.url().clone()).headers(request.headers().clone());
        let mut call = call.build().map_err(|error| error.without_url().to_string())?;
        *call.body_mut() = request.body_mut().take();
        let (verb, url) = (if call.method() == Method::GET { "Get" } else { "Post" }, call.url().clone());
        let cause = match timeout(CALL_TIME_MAX, self.exchange(call)).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => root_cause(&*error, &url),
            Err(_) => format!("no answer within {CALL_TIME_MAX:?}"),
        };
        // Parsing gives a slash to a configured URL without a path. Go shows it as it was written.
        let shown = url.as_str().strip_suffix('/').filter(|_| verb == "Get" && url.path() == "/");
        Err(format!("{verb} {}: {cause}", GoQuoted(shown.unwrap_or(url.as_str()))))
    }

    async fn exchange(&self, request: Request) -> Result<Answer, Box<dyn Error + Send + Sync>> {
        let _turn = self.calls.acquire().await?;
        let mut response = self.client.execute(request).await?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Err(format!("answer is longer than {ANSWER_BYTES_MAX} bytes").into());
            }
            body.extend_from_slice(&chunk);
        }
        let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let cache_control = response.headers().get_all(CACHE_CONTROL);
        Ok(Answer {
            status: response.status(),
            content_type: header(CONTENT_TYPE).into(),
            retry_after: header(RETRY_AFTER).parse().ok().map(Duration::from_secs),
            max_age: cache_control.iter().find_map(|value| max_age(value.to_str().ok()?)),
            body,
        })
    }
}

/// Reads the directive `max-age` of a `Cache-Control` header.
fn max_age(directives: &str) -> Option<Duration> {
    let (_, seconds) = directives
        .split(',')
        .filter_map(|it| it.trim().split_once('='))
        .find(|it| it.0.eq_ignore_ascii_case("max-age"))?;
    seconds.trim_matches('"').parse().ok().map(Duration::from_secs)
}

fn root_cause(mut error: &(dyn Error + 'static), url: &Url) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    match (error.downcast_ref().map(io::Error::kind), url.host_str(), url.port_or_known_default()) {
        (Some(io::ErrorKind::ConnectionRefused), Some(host), Some(port)) => {
            format!("dial tcp {host}:{port}: connect: connection refused")
        }
        _ => error.to_string(),
    }
}
