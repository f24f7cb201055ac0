//! `isopod server` and `isopod cluster`, from outside.

mod access;
mod crash;
mod custom;
mod extensions;
mod fixture;
mod group;
mod hardening;
mod history;
mod identities;
mod joining;
mod machines;
mod mock;
mod peers;
mod reads;
mod sequences;
mod startup;
mod upstream;
mod volumes;
mod webhooks;
mod writes;
