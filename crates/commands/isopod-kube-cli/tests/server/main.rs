//! `isopod server` and `isopod cluster`, from outside.

mod access;
mod ca_rotation;
mod clock;
mod conformance;
mod crash;
mod custom;
mod extensions;
mod fixture;
mod group;
mod hardening;
mod history;
mod identities;
mod impersonation;
mod joining;
mod machines;
mod mock;
mod peers;
mod reads;
mod rotation;
mod s3;
mod sequences;
mod startup;
mod upstream;
mod volumes;
mod webhooks;
mod writes;
