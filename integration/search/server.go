package search

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Server is a single-node Elasticsearch or OpenSearch server.
type Server struct {
	Name string // such as "elasticsearch-8.19.5"
	URL  string
	Dir  string // holds the server's configuration, data and logs

	port   int
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process has exited
}

// New installs the named server if necessary, and configures it in the empty directory dir without starting it. The
// settings override the default configuration.
func New(ctx context.Context, name, dir string, settings map[string]string) (*Server, error) {
	home, err := install(ctx, name)
	if err != nil {
		return nil, err
	}
	s := &Server{Name: name, Dir: dir}
	if s.port, err = freePort(); err != nil {
		return nil, err
	}
	transportPort, err := freePort()
	if err != nil {
		return nil, err
	}
	s.URL = fmt.Sprintf("http://127.0.0.1:%d", s.port)
	config := map[string]string{
		"cluster.name":   "test",
		"node.name":      "test",
		"discovery.type": "single-node",
		"network.host":   "127.0.0.1",
		"http.port":      strconv.Itoa(s.port),
		"transport.port": strconv.Itoa(transportPort),
		"path.data":      filepath.Join(dir, "data"),
		"path.logs":      filepath.Join(dir, "logs"),
	}
	if _, err := os.Stat(filepath.Join(home, "modules", "x-pack-security")); err == nil {
		config["xpack.security.enabled"] = "false"
	}
	maps.Copy(config, settings)
	return s, s.configure(home, config)
}

// freePort returns an unused TCP port on the loopback address.
func freePort() (int, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port, nil
}

// unwantedJVMOptions matches the lines to remove from jvm.options. They either name files in the installation
// directory, where the server may not write, or tune the G1 collector for large servers.
var unwantedJVMOptions = regexp.MustCompile(`gc\.log|HeapDump|ErrorFile|G1`)

// smallJVMOptions makes the server start quickly and use little memory.
const smallJVMOptions = "-Xms400m -Xmx400m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-AlwaysPreTouch"

func (s *Server) configure(home string, settings map[string]string) error {
	configDir := filepath.Join(s.Dir, "config")
	if err := os.CopyFS(configDir, os.DirFS(filepath.Join(home, "config"))); err != nil {
		return err
	}
	options, err := os.ReadFile(filepath.Join(configDir, "jvm.options"))
	if err != nil {
		return err
	}
	keptOptions := slices.DeleteFunc(strings.SplitAfter(string(options), "\n"), unwantedJVMOptions.MatchString)
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&text, "%s: %s\n", key, settings[key])
	}
	err = errors.Join(
		os.WriteFile(filepath.Join(configDir, "jvm.options"), []byte(strings.Join(keptOptions, "")), 0o644),
		os.WriteFile(filepath.Join(configDir, productName(s.Name)+".yml"), []byte(text.String()), 0o644),
	)
	for _, dir := range []string{"data", "logs", "tmp"} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(s.Dir, dir), 0o755))
	}
	return errors.Join(err, s.chownDir())
}

// serverCredential returns the user to run the server as, or nil for the current user. If the current user is root, it
// returns "nobody", because the servers refuse to run as root.
func serverCredential() (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		return nil, err
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return nil, err
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, err
}

// chownDir makes the server's user the owner of s.Dir and everything in it.
func (s *Server) chownDir() error {
	credential, err := serverCredential()
	if credential == nil || err != nil {
		return err
	}
	return filepath.Walk(s.Dir, func(path string, _ os.FileInfo, err error) error {
		return cmp.Or(err, os.Lchown(path, int(credential.Uid), int(credential.Gid)))
	})
}

// Start starts the server and waits until it is ready for requests.
func (s *Server) Start(ctx context.Context) error {
	home, javaHome, err := homeDirs(s.Name)
	if err != nil {
		return err
	}
	credential, err := serverCredential()
	if err != nil {
		return err
	}
	logFile, err := os.OpenFile(filepath.Join(s.Dir, "out.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer logFile.Close()
	envPrefix := map[string]string{"elasticsearch": "ES", "opensearch": "OPENSEARCH"}[productName(s.Name)]
	cmd := exec.Command(filepath.Join(home, "bin", productName(s.Name)))
	cmd.Dir = s.Dir
	cmd.Stdout = logFile
	cmd.Stderr = logFile
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"),
		"HOME=" + s.Dir,
		envPrefix + "_JAVA_HOME=" + javaHome,
		envPrefix + "_PATH_CONF=" + filepath.Join(s.Dir, "config"),
		envPrefix + "_TMPDIR=" + filepath.Join(s.Dir, "tmp"),
		envPrefix + "_JAVA_OPTS=" + smallJVMOptions,
	}
	// A new session also puts the server in its own process group, which Signal needs.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: credential}
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	s.cmd, s.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
		close(exited)
	}()
	if err := s.waitUntilReady(ctx, 15*time.Minute); err != nil {
		output, _ := os.ReadFile(logFile.Name())
		return errors.Join(err, fmt.Errorf("%s", output[max(0, len(output)-3000):]), s.Stop())
	}
	return nil
}

func (s *Server) waitUntilReady(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		var health struct{ Status string }
		err := s.Request(ctx, http.MethodGet, "/_cluster/health", nil, &health)
		if err == nil && (health.Status == "green" || health.Status == "yellow") {
			return nil
		}
		select {
		case <-s.exited:
			return fmt.Errorf("%s ended: %s", s.Name, s.cmd.ProcessState)
		case <-ctx.Done():
			return fmt.Errorf("%s does not serve: %w", s.Name, cmp.Or(err, ctx.Err()))
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// Signal sends a signal to all processes of the server.
func (s *Server) Signal(sig syscall.Signal) error { return syscall.Kill(-s.cmd.Process.Pid, sig) }

// Stop shuts the server down with SIGTERM, and kills it if it is still running after 30 seconds.
func (s *Server) Stop() error {
	if s.cmd == nil {
		return nil
	}
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if err := s.Signal(sig); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
		select {
		case <-s.exited:
			return nil
		case <-time.After(30 * time.Second):
		}
	}
	return fmt.Errorf("%s does not end", s.Name)
}

// Request sends a request with body encoded as JSON, and decodes the response into out. Both body and out may be nil.
// Any status other than 200 is an error.
func (s *Server) Request(ctx context.Context, method, path string, body, out any) error {
	var reqBody io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		reqBody = bytes.NewReader(text)
	}
	req, err := http.NewRequestWithContext(ctx, method, s.URL+path, reqBody)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %d %.500s", method, path, resp.StatusCode, text)
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(text, out)
}
