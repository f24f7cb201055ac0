//! `isopod server` and `isopod cluster`, from outside.

mod access;
mod crash;
mod custom;
mod fixture;
mod history;
mod peers;
mod reads;
mod startup;
mod webhooks;
mod writes;
