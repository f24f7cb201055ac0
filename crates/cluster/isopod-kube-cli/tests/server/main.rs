//! `isopod server` and `isopod cluster`, from outside.

mod access;
mod crash;
mod custom;
mod extensions;
mod fixture;
mod history;
mod identities;
mod mock;
mod peers;
mod reads;
mod startup;
mod webhooks;
mod writes;
