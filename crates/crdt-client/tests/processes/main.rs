//! Tests of sync servers that run as processes on loopback. This program also runs as those nodes.

#[cfg(target_os = "linux")]
mod hostile;
#[cfg(target_os = "linux")]
mod load;
#[cfg(target_os = "linux")]
#[path = "../../../replicad/tests/common/needs.rs"]
mod needs;
#[cfg(target_os = "linux")]
mod nginx;
#[cfg(target_os = "linux")]
mod nodes;
#[cfg(target_os = "linux")]
mod socket;

type TestResult<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[cfg(target_os = "linux")]
fn main() -> TestResult {
    use libtest_mimic::{Arguments, Trial};

    fn run(test: impl Future<Output = TestResult>) -> TestResult {
        tokio::runtime::Runtime::new()?.block_on(test)
    }

    if std::env::var_os(nodes::RUN_NODE).is_some() {
        return run(nodes::run_node());
    }
    let trials = vec![
        Trial::test(
            "node_refuses_sockets_before_its_descriptors_run_out",
            || Ok(run(load::exhaust_descriptors())?),
        ),
        needs::trial("nginx_recipe_of_the_guide_serves_its_own_page", || {
            let program = nginx::find()?;
            run(nginx::check_recipe(program)).unwrap();
            Ok(())
        }),
        Trial::test("hostile_devices_do_not_disturb_typists", || {
            Ok(run(load::measure())?)
        })
        .with_ignored_flag(true),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit()
}

#[cfg(not(target_os = "linux"))]
fn main() -> TestResult {
    Ok(())
}
