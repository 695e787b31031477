//! Has the linker put the code that `crm web` runs in one place (docs/internals/bench.md).

fn main() -> Result<(), std::env::VarError> {
    const SCRIPT: &str = "crm-web/layout/web.ld";
    let root = std::env::var("CARGO_MANIFEST_DIR")?;
    println!("cargo:rerun-if-changed={SCRIPT}");
    // The names are those of optimised code, and matching them takes a minute in a debug build.
    if std::env::var("PROFILE")? == "release" {
        println!("cargo:rustc-link-arg-bins=-T{root}/{SCRIPT}");
    }
    Ok(())
}
