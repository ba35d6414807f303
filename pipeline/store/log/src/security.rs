//! How connections to Kafka are encrypted and authenticated.

use serde::{Deserialize, Serialize};
use vivace_model::named_enum;

named_enum! {
    /// Protocol for connections to the brokers.
    #[derive(Default, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum SecurityProtocol {
        /// Neither encrypted nor authenticated.
        #[default]
        Plaintext = "plaintext",
        /// TLS, with a client certificate if one is set.
        Ssl = "ssl",
        /// SASL over an open connection.
        SaslPlaintext = "sasl_plaintext",
        /// SASL over TLS.
        SaslSsl = "sasl_ssl",
    }
}

impl SecurityProtocol {
    pub(crate) const fn is_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// SASL mechanism.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SaslMechanism {
    /// User and password, sent as they are.
    #[default]
    #[serde(rename = "PLAIN")]
    Plain,
    /// By a salted challenge with SHA-256.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// By a salted challenge with SHA-512.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    /// By an OAuth 2 token.
    #[serde(rename = "OAUTHBEARER")]
    OAuthBearer,
    /// By a token that is signed with credentials of AWS.
    #[serde(rename = "AWS_MSK_IAM")]
    AwsMskIam,
}

impl SaslMechanism {
    /// Kafka's name of the mechanism.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer | Self::AwsMskIam => "OAUTHBEARER",
        }
    }
}
