//! Random bytes for secrets, keys and nonces.

use aws_lc_rs::rand::{SystemRandom, generate};

/// 256 bits from a cryptographic generator that the operating system seeds.
pub(crate) fn random_bytes() -> [u8; 32] {
    generate(&SystemRandom::new()).expect("Linux always has random numbers").expose()
}
