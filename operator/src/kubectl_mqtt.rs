//! `kubectl-mqtt`: the plugin that kubectl runs as `kubectl mqtt`.

fn main() -> std::process::ExitCode {
    operator::ctl::plugin_main()
}
