package setup

// Paths that the lsnode OS package uses. The container image uses the same data directory.
const (
	DataDir         = "/var/lib/lsnode"
	ConfigFile      = "/etc/lsnode/lsnode.yml"
	EnvironmentFile = "/etc/lsnode/environment"
)

// A process cannot reread the environment that systemd gave it, and only root may read the service's environment
// file. To change the application's variables without restarting the node, "lsnode setup" therefore copies that
// file to EnvironmentUpdate, which "lsnode restart-app" reads. systemd removes RuntimeDir whenever the service
// stops, so the copy never overrides the environment of a later start.
const (
	RuntimeDir        = "/run/lsnode"
	EnvironmentUpdate = RuntimeDir + "/environment"
)
