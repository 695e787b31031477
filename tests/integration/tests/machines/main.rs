//! Tests of the package on machines with systemd. They take long and need an image of 2 GB, so
//! `cargo xtask machines` and `./x accept` start them.

mod callers;
mod examples;
mod guides;
mod manual;
mod migration;
mod own_data;
mod reader;
mod recipes;
mod remote;
mod services;
mod shutdown;
mod upgrade;
