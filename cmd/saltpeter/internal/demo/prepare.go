package demo

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/zones"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// These are the names of files and directories inside the demo's directory.
const (
	// configDir holds the sample jobs and settings.
	configDir = "config"
	// programDir holds the simulated programs. It is added to the PATH of jobs.
	programDir = "programs"
	// toolDir holds the kill-leader command. It is added to the user's PATH.
	toolDir = "bin"
	// shellSetupFile is a script that sets up the user's shell to work with the demo.
	shellSetupFile = "env"
	// startTimeFile holds the time at which the demo started, in RFC 3339 format.
	startTimeFile = "started"
	// diskCleanedFile exists once a job has cleaned the simulated full disk.
	diskCleanedFile = "disk-cleaned"
)

// demoDir is the temporary directory with all of the demo's files. The demo type embeds it.
type demoDir struct{ dir string }

// path returns the path of a file in the demo's directory. The file's name is formatted as by fmt.Sprintf.
func (d demoDir) path(format string, args ...any) string {
	return filepath.Join(d.dir, fmt.Sprintf(format, args...))
}

// newClient returns an API client for the given nodes. The client tries their Unix sockets in order.
func (d demoDir) newClient(nodes ...int) (*client.Client, error) {
	var addrs []client.Addr
	for _, n := range nodes {
		parsed, err := client.ParseAddrs("unix://" + d.path("n%d.sock", n))
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, parsed...)
	}
	return client.New(client.Config{Addrs: addrs, UserAgent: "saltpeter-demo"})
}

// prepare sets up everything that the demo needs before its nodes start: the proxy's port, the API client, and a
// temporary directory with the configuration and the helper programs.
func (d *demo) prepare() (err error) {
	if d.executable, err = os.Executable(); err != nil {
		return fmt.Errorf("find the saltpeter executable: %w", err)
	}
	wrapper, err := findWrapper(filepath.Dir(d.executable))
	if err != nil {
		return err
	}

	// The directory holds sockets, whose paths are limited to 107 bytes, and its path appears in URLs and commands.
	tempDir := os.TempDir()
	if len(tempDir) > 60 || plain.ShellQuote(tempDir) != tempDir {
		tempDir = "/tmp"
	}
	if d.dir, err = os.MkdirTemp(tempDir, "saltpeter-demo."); err != nil {
		return fmt.Errorf("create the demo directory: %w", err)
	}
	var nodes []nodeEndpoints
	for i, address := range d.nodeAddresses(d.APIPort) {
		nodes = append(nodes, nodeEndpoints{d.path("n%d.sock", allNodes[i]), address})
	}
	if d.proxy, err = openProxy(d.address(), nodes); err != nil {
		return err
	}
	if d.client, err = d.newClient(allNodes...); err != nil {
		return err
	}

	if err := d.writeConfig(wrapper); err != nil {
		return err
	}
	return errors.Join(
		d.linkHelperPrograms(programDir, sample.ProgramNames()...),
		d.linkHelperPrograms(toolDir, killLeaderProgram),
		// An empty node file keeps the demo from reading this host's node settings.
		os.WriteFile(d.path("none.yaml"), []byte("{}\n"), 0o644),
		os.WriteFile(d.path("key"), []byte(keys.Generate().Hex()+"\n"), 0o600),
		os.WriteFile(d.path(startTimeFile), []byte(d.started.Format(time.RFC3339)), 0o644),
		os.WriteFile(d.path(shellSetupFile), []byte(d.shellSetupScript()), 0o644),
	)
}

// writeConfig writes the sample configuration, and loads it into d.files. The sample jobs use the user's time zone. The
// method also sets d.started to the current time.
func (d *demo) writeConfig(wrapper string) error {
	zone, err := zones.Load(sample.LocalZone())
	if err != nil {
		return err
	}
	d.started = time.Now().In(zone).Truncate(time.Second)

	if err := os.Mkdir(d.path(configDir), 0o755); err != nil {
		return err
	}
	host := sample.HostSettings{
		Zone:          zone.String(),
		Wrapper:       wrapper,
		WrapperLogDir: d.path("wrapper-log"),
		ProgramDir:    d.path(programDir),
		WebhookURL:    "http://" + d.address() + webhookPath,
	}
	if err := sample.WriteConfig(d.path(configDir), host); err != nil {
		return err
	}

	d.files = config.Load(d.path(configDir))
	if !d.files.OK() {
		return fmt.Errorf("load the sample jobs: %s", d.files)
	}
	return nil
}

// linkHelperPrograms creates dir, and puts a symbolic link to this executable in it for each name. When the executable
// is started through such a link, it runs the helper program of that name (see [RunHelperProgram]).
func (d *demo) linkHelperPrograms(dir string, names ...string) error {
	err := os.Mkdir(d.path("%s", dir), 0o755)
	for _, name := range names {
		err = errors.Join(err, os.Symlink(d.executable, d.path("%s/%s", dir, name)))
	}
	return err
}

// shellSetupScript returns the shell commands that make spctl and kill-leader work with the demo in a user's terminal.
func (d *demo) shellSetupScript() string {
	// toolDir is last in PATH, because any user can create it again after the demo has removed it.
	const script = `export SPCTL_ADDR=http://%s
unset SPCTL_TOKEN SPCTL_TOKEN_FILE
export %s=%s
JOBS=%s
PATH=%s:$PATH:%s
`
	return fmt.Sprintf(script,
		d.address(),
		dirVariable, plain.ShellQuote(d.dir),
		plain.ShellQuote(d.path(configDir)),
		plain.ShellQuote(filepath.Dir(d.executable)), plain.ShellQuote(d.path(toolDir)))
}

// findWrapper returns the path of sp_wrapper. It looks in binDir first, then in the standard install locations.
func findWrapper(binDir string) (string, error) {
	defaultPath, packagedPath := model.WrapperSearchPaths(model.WrapperPath)
	for _, path := range []string{filepath.Join(binDir, "sp_wrapper"), defaultPath, packagedPath} {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf(
		"sp_wrapper is not in %s: the demo needs it to run commands; install the package saltpeter-wrapper, "+
			"or put the program there", binDir)
}
