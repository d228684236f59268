//! The chain of sources of credentials, in the order of the AWS SDKs.
//!
//! reqsign's chain reads profiles with another [syntax](super::ini), and goes on to the next identity after an error.
use std::fmt;

use super::{Api, Aws, metadata, texts, xml};
use crate::{
    Error, Result,
    environment::{read, run},
    http::field,
};

/// Most profiles that lead to each other by `source_profile`.
const PROFILES_MAX: usize = 8;

const STS_VERSION: (&str, &str) = ("Version", "2011-06-15");

/// Name of a role's session, unless one is configured.
const SESSION_NAME: &str = "proconsul";

/// An access key. `Debug` hides it.
#[derive(Clone)]
pub struct Credentials {
    pub(crate) id: String,
    pub(super) secret: String,
    pub(super) session: Option<String>,
}

impl Credentials {
    /// An access key, with a session token if it is temporary.
    pub fn new(id: &str, secret: &str, session: Option<&str>) -> Self {
        Self { id: id.to_owned(), secret: secret.to_owned(), session: session.map(str::to_owned) }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

/// Takes the first source that is configured. If it fails, no other is tried, as that would have another identity.
pub(super) async fn find(aws: &Aws<'_>) -> Result<Credentials> {
    let environment = aws.http.environment;
    if let Some(credentials) = of_variables(aws) {
        return Ok(credentials);
    }
    if let Some(file) = environment.get("AWS_WEB_IDENTITY_TOKEN_FILE") {
        let role = environment.get("AWS_ROLE_ARN");
        let role = role.ok_or_else(|| Error::new("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN"))?;
        return of_web_identity(aws, role, file, environment.get("AWS_ROLE_SESSION_NAME")).await;
    }
    let profile = &aws.profiles.name;
    let of_profile = Box::pin(of_profile(aws, profile)).await;
    if let Some(credentials) = of_profile.map_err(|cause| cause.during(&format!("the AWS profile {profile}")))? {
        return Ok(credentials);
    }
    of_machine(aws).await
}

/// Returns the credentials of the container, or else of the instance.
async fn of_machine(aws: &Aws<'_>) -> Result<Credentials> {
    let of_container = metadata::container_credentials(aws).await;
    if let Some(credentials) = of_container.map_err(|cause| cause.during("the container's AWS credentials"))? {
        return Ok(credentials);
    }
    let step =
        "AWS credentials not found in the arguments, the environment or ~/.aws, nor at the instance metadata service";
    metadata::instance_credentials(aws).await.map_err(|cause| cause.during(step))
}

fn of_variables(aws: &Aws<'_>) -> Option<Credentials> {
    let variable = |name| aws.http.environment.get(name);
    let id = variable("AWS_ACCESS_KEY_ID").or_else(|| variable("AWS_ACCESS_KEY"))?;
    let secret = variable("AWS_SECRET_ACCESS_KEY").or_else(|| variable("AWS_SECRET_KEY"))?;
    Some(Credentials::new(id, secret, variable("AWS_SESSION_TOKEN")))
}

/// Follows `source_profile` to a profile with credentials of its own, and assumes the roles on the way back.
async fn of_profile<'a>(aws: &'a Aws<'a>, mut profile: &'a str) -> Result<Option<Credentials>> {
    if aws.profiles.lacks_selected() {
        return Err(Error::new(
            "it is neither a section [profile NAME] of ~/.aws/config, nor [NAME] of ~/.aws/credentials",
        ));
    }
    let mut roles = Vec::new();
    while let Some(source) = aws.profiles.get(profile, "source_profile").filter(|source| *source != profile) {
        if roles.len() == PROFILES_MAX {
            return Err(Error::new(format!("source_profile leads through more than {PROFILES_MAX} profiles")));
        }
        roles.push(std::mem::replace(&mut profile, source));
        if key_of(aws, profile).is_some() {
            break;
        }
    }
    let setting = |key| aws.profiles.get(profile, key);
    let web_identity = setting("role_arn").zip(setting("web_identity_token_file"));
    let mut credentials = match web_identity.filter(|_| key_of(aws, profile).is_none()) {
        Some((role, file)) => of_web_identity(aws, role, file, setting("role_session_name")).await?,
        None => {
            if !roles.contains(&profile) {
                roles.push(profile);
            }
            match of_last_profile(aws, profile).await? {
                Some(credentials) => credentials,
                None if roles.len() == 1 && setting("role_arn").is_none() => return Ok(None),
                None if roles.len() == 1 && setting("credential_source").or(setting("source_profile")).is_none() => {
                    of_machine(aws).await?
                }
                None => return Err(Error::new(format!("{profile} has no credentials to assume a role with"))),
            }
        }
    };
    for profile in roles.into_iter().rev() {
        credentials = assume_role(aws, profile, credentials).await?;
    }
    Ok(Some(credentials))
}

fn key_of(aws: &Aws<'_>, profile: &str) -> Option<Credentials> {
    let setting = |key| aws.profiles.get(profile, key);
    Some(Credentials::new(
        setting("aws_access_key_id")?,
        setting("aws_secret_access_key")?,
        setting("aws_session_token"),
    ))
}

async fn of_last_profile(aws: &Aws<'_>, profile: &str) -> Result<Option<Credentials>> {
    let setting = |key| aws.profiles.get(profile, key);
    if let Some(key) = key_of(aws, profile) {
        return Ok(Some(key));
    }
    if let Some(command) = setting("credential_process") {
        let printed = run("sh", &["-c", command], &[]).await.map_err(|cause| cause.during("credential_process"))?;
        let (id, secret) = (field(&printed, "AccessKeyId")?, field(&printed, "SecretAccessKey")?);
        return Ok(Some(Credentials::new(id, secret, field(&printed, "SessionToken").ok())));
    }
    match setting("credential_source") {
        Some("Environment") => Ok(of_variables(aws)),
        Some("EcsContainer") => metadata::container_credentials(aws).await,
        Some("Ec2InstanceMetadata") => metadata::instance_credentials(aws).await.map(Some),
        Some(_) => Err(Error::new("credential_source must be Environment, EcsContainer or Ec2InstanceMetadata")),
        None if setting("sso_session").or_else(|| setting("sso_start_url")).is_some() => Err(Error::new(
            "single sign-on is not supported: use a profile with credential_process = aws configure export-credentials",
        )),
        None => Ok(None),
    }
}

/// Assumes the role of a profile, if it has one.
async fn assume_role(aws: &Aws<'_>, profile: &str, credentials: Credentials) -> Result<Credentials> {
    let setting = |key| aws.profiles.get(profile, key);
    let Some(role) = setting("role_arn") else { return Ok(credentials) };
    let session = setting("role_session_name").unwrap_or(SESSION_NAME);
    let mut form = vec![("Action", "AssumeRole"), STS_VERSION, ("RoleArn", role), ("RoleSessionName", session)];
    form.extend(setting("external_id").map(|id| ("ExternalId", id)));
    let sts = Api { aws, service: "sts", url: aws.endpoint("sts")?, credentials };
    issued("AssumeRole", sts.query(&form).await)
}

async fn of_web_identity(aws: &Aws<'_>, role: &str, file: &str, session: Option<&str>) -> Result<Credentials> {
    const ACTION: &str = "AssumeRoleWithWebIdentity";
    let token = read(file).await?;
    let session = ("RoleSessionName", session.unwrap_or(SESSION_NAME));
    let form = [("Action", ACTION), STS_VERSION, ("RoleArn", role), session, ("WebIdentityToken", &token)];
    issued(ACTION, aws.http.text(aws.http.post_form(aws.endpoint("sts")?, &form)).await)
}

/// Reads the credentials in a response of STS.
fn issued(action: &str, response: Result<String>) -> Result<Credentials> {
    let read = |response: String| {
        let document = xml(&response)?;
        let part = |name| texts(document.root_element(), &format!("{action}Result/Credentials/{name}")).pop();
        let key = part("AccessKeyId").zip(part("SecretAccessKey"));
        let (id, secret) = key.ok_or_else(|| Error::new("the response has no credentials"))?;
        Ok(Credentials::new(id, secret, part("SessionToken")))
    };
    response.and_then(read).map_err(|cause| cause.during(&format!("sts:{action}")))
}
