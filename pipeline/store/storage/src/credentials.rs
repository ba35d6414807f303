//! Checks the variables that name credentials. The client library skips an incomplete set of them, and asks the
//! machine's metadata service instead, whose role may have other rights.
//! Guarantee: the machine's identity never stands in for credentials that the operator has begun to name.

use std::str::FromStr;

use object_store::aws::AmazonS3ConfigKey as Aws;
use object_store::azure::AzureConfigKey as Azure;

use crate::variables::{Variable, is_on};

/// The variables that one kind of credentials needs together, each as the library's key and its usual name.
type Required<K> = &'static [(K, &'static str)];

const AWS_KINDS: [Required<Aws>; 4] = [
    &[(Aws::AccessKeyId, "AWS_ACCESS_KEY_ID"), (Aws::SecretAccessKey, "AWS_SECRET_ACCESS_KEY")],
    &[(Aws::WebIdentityTokenFile, "AWS_WEB_IDENTITY_TOKEN_FILE"), (Aws::RoleArn, "AWS_ROLE_ARN")],
    &[(Aws::ContainerCredentialsRelativeUri, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")],
    &[
        (Aws::ContainerCredentialsFullUri, "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
        (Aws::ContainerAuthorizationTokenFile, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
    ],
];

/// The credentials of an application in Azure. Its client id alone selects a managed identity.
const AZURE_SECRETS: Required<Azure> = &[
    (Azure::ClientSecret, "AZURE_CLIENT_SECRET"),
    (Azure::FederatedTokenFile, "AZURE_FEDERATED_TOKEN_FILE"),
];
const AZURE_APPLICATION: Required<Azure> =
    &[(Azure::ClientId, "AZURE_CLIENT_ID"), (Azure::AuthorityId, "AZURE_TENANT_ID")];
/// Credentials in Azure that need no other variable.
const AZURE_KEYS: [Azure; 3] = [Azure::AccessKey, Azure::SasKey, Azure::Token];

/// Requires complete credentials for AWS, or the explicit choice of the machine's role. Most networks have no metadata
/// service, and the library would ask for it at each request.
pub(crate) fn check_aws(variables: &[Variable]) -> Result<(), String> {
    if AWS_KINDS.iter().any(|kind| first_unset(variables, kind).is_none()) {
        return Ok(());
    }
    for kind in AWS_KINDS {
        refuse_incomplete(variables, kind, kind)?;
    }

    let uses_machine = value(variables, &Aws::MetadataEndpoint).is_some()
        || value(variables, &Aws::ImdsV1Fallback).is_some_and(is_on);
    if uses_machine {
        return Ok(());
    }
    Err("there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_WEB_IDENTITY_TOKEN_FILE \
         with AWS_ROLE_ARN, or AWS_CONTAINER_CREDENTIALS_FULL_URI with AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE; for the \
         role of a virtual machine AWS_METADATA_ENDPOINT=http://169.254.169.254"
        .into())
}

/// Whether requests to S3 are not signed, so that they need no credentials.
pub(crate) fn is_anonymous(variables: &[Variable]) -> bool {
    value(variables, &Aws::SkipSignature).is_some_and(is_on)
}

/// Refuses the incomplete credentials of an application in Azure.
pub(crate) fn check_azure(variables: &[Variable]) -> Result<(), String> {
    if AZURE_KEYS.iter().any(|key| value(variables, key).is_some()) {
        return Ok(());
    }
    refuse_incomplete(variables, AZURE_SECRETS, AZURE_APPLICATION)
}

/// Fails if any of `given` is set, but not all of `required`.
fn refuse_incomplete<K: FromStr + PartialEq>(
    variables: &[Variable],
    given: Required<K>,
    required: Required<K>,
) -> Result<(), String> {
    let set = given.iter().find(|(key, _)| value(variables, key).is_some());
    match set.zip(first_unset(variables, required)) {
        Some(((_, set), unset)) => Err(format!("{set} has no effect without {unset}: set both, or neither")),
        None => Ok(()),
    }
}

fn first_unset<K: FromStr + PartialEq>(
    variables: &[Variable],
    required: Required<K>,
) -> Option<&'static str> {
    required.iter().find(|(key, _)| value(variables, key).is_none()).map(|(_, name)| *name)
}

/// The value that the library gets for a key, which may have several names.
fn value<'a, K: FromStr + PartialEq>(variables: &'a [Variable], key: &K) -> Option<&'a str> {
    let has_key = |name: &str| name.to_ascii_lowercase().parse::<K>().is_ok_and(|parsed| parsed == *key);
    variables.iter().rfind(|(name, _)| has_key(name)).map(|(_, value)| value.as_str())
}
