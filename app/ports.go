package app

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/launcher/local"
	"github.com/syscollective/saltpeter/pythonapi"
	"github.com/syscollective/saltpeter/ui"
	"github.com/syscollective/saltpeter/wsgateway"
)

// openNodePort opens the port between nodes. A node that is alone, or was removed, has none to talk to: nothing listens there.
func (a *App) openNodePort(cfg *cluster.Config) error {
	cfg.Dial = a.opts.Seams.Dial
	if cfg.Dial == nil {
		cfg.Dial = a.names.Dial
	}
	var err error
	if cfg.TLS, err = a.keyring.NodeTLS(cfg.ID); err != nil {
		return fmt.Errorf("make node certificates: %w", err)
	}
	addr, must := "", true
	for _, p := range a.opts.Peers {
		if p.ID == cfg.ID {
			addr, cfg.Advertise = p.Addr, p.Addr
		}
	}
	switch s := a.membership.Standing; {
	case s == member.Removed:
		cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, member.ErrRemoved }
	case s == member.Waiting || s == member.Several:
		advertise, err := a.membership.Advertise()
		if err != nil {
			return err
		}
		addr, cfg.Advertise = a.listen.Node, advertise
		cfg.Wait = !a.membership.Founds()
	case s == member.Undecided: // so that those that it is to join learn that it decides nothing
		addr, must = a.listen.Node, false
	}
	if addr != "" {
		cfg.Listener, err = a.listenTCP("node", addr)
		if err != nil && must {
			return fmt.Errorf("open node port: %w", err)
		}
	}
	if cfg.Listener == nil {
		cfg.Listener = &closedPort{ended: make(chan struct{})}
	}
	a.nodePortOpen = addr != "" && err == nil
	return nil
}

// closedPort is a listener to which nobody can connect.
type closedPort struct {
	ended chan struct{}
	once  sync.Once
}

func (p *closedPort) Accept() (net.Conn, error) {
	<-p.ended
	return nil, net.ErrClosed
}

func (p *closedPort) Close() error {
	p.once.Do(func() { close(p.ended) })
	return nil
}

func (p *closedPort) Addr() net.Addr { return &net.TCPAddr{} }

// listenTCP opens a port; what is "node", "api" or "wrapper". A test may give none, which is then not served.
func (a *App) listenTCP(what, addr string) (net.Listener, error) {
	if a.opts.Seams.Listen != nil {
		return a.opts.Seams.Listen(what, addr)
	}
	return net.Listen("tcp", addr)
}

// tlsFiles names the certificate of the API's port, nil where that is plain HTTP.
func tlsFiles(set *saltpeter.Settings) *api.TLSFiles {
	if set.APITLSCert == "" {
		return nil
	}
	return &api.TLSFiles{Cert: set.APITLSCert, Key: set.APITLSKey}
}

func (a *App) openAPI() error {
	for _, addr := range a.listen.API {
		ln, err := a.opts.held.listen(addr, true, func() (net.Listener, error) { return a.listenTCP("api", addr) })
		if err != nil {
			return fmt.Errorf("open API port: %w", err)
		}
		if ln != nil {
			a.listeners.api = append(a.listeners.api, ln)
		}
	}
	group := groupID(context.Background(), socketGroup)
	if a.opts.Seams.Listen == nil {
		socket, err := a.opts.held.listen(a.listen.Socket, true, func() (net.Listener, error) { return listenSocket(a.listen.Socket, group) })
		if err != nil {
			return err
		}
		a.listeners.socket = socket
	}
	set := a.files.StartSettings()
	files := tlsFiles(&set)
	var err error
	a.api, err = server.New(server.Config{TLS: files, Node: a.control, Cluster: a.members, Machines: reach{a.salt, a.doctor}, Backups: a.backups, Log: a.log.With("component", "api"), Socket: a.listen.Socket, Group: group, Now: a.wall, Touched: a.touched,
		ShowProblem: func(p saltpeter.Problem) string { return config.Format([]saltpeter.Problem{p}) },
		Metrics:     promhttp.HandlerFor(a.registry, promhttp.HandlerOpts{}),
		Pages:       ui.Pages(a.log.With("component", "ui")),
		ProblemPage: ui.ProblemPage(a.log.With("component", "ui"))})
	if err != nil {
		return err
	}
	if files != nil {
		a.api.Certificate() // logs at once what is wrong with it
		a.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "saltpeter_api_certificate_expiry_timestamp_seconds",
			Help: "When the API certificate expires; 0 if none can be used. Absent without TLS.",
		}, func() float64 { return float64(a.api.Certificate().Until) / 1000 }), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "saltpeter_api_certificate_warnings",
			Help: "1 if the API certificate expires soon or can't be used. Absent without TLS.",
		}, func() float64 { return float64(min(len(a.api.Certificate().Level), 1)) }))
	}
	pythonapi.Mount(pythonapi.Config{
		Server: a.api, Node: a.control, Version: buildinfo.Version(), Built: buildinfo.Built(), Log: a.log.With("component", "pythonapi"), Now: a.wall,
	})
	return nil
}

// proofs says how machines prove who they are.
func (a *App) proofs() wsgateway.Identity {
	if a.opts.Seams.Identity != nil {
		return a.opts.Seams.Identity
	}
	played := wsgateway.LocalMachineKeys{Made: wsgateway.NewFileKeys(local.KeysDir(salt.LocalBase(&a.opts.Node), a.membership.ClusterID)),
		Derived: func(machine string) []ed25519.PublicKey {
			return a.keyring.MachineKeys(a.membership.ClusterID, machine)
		}}
	return ingest.NewProofs(func() *saltpeter.Settings { return a.state.View().Settings() }, ingest.SharedBarrier(a.barrier), played, wsgateway.NewSaltKeys(a.salt.Keys))
}

func (a *App) openGateway() error {
	tls, err := a.keyring.WrapperTLS()
	if err != nil {
		return fmt.Errorf("make wrapper certificates: %w", err)
	}
	cfg := wsgateway.Config{
		Cluster: a.membership.ClusterID, Node: a.opts.Node.Name, TLS: tls, Leader: ingest.Link{Peers: a.peers, Alive: a.repeatKills}, Contact: a.node.LeaderContact,
		Tokens: a.launchKeys, Identity: a.proofs(), KeyMark: a.salt.Client.KeyMark, Waiters: a.desk,
		Log: a.log, Registerer: a.registry,
	}
	if a.opts.Seams.Gateway != nil {
		a.opts.Seams.Gateway(&cfg)
	}
	a.gateway = wsgateway.New(cfg)
	return nil
}

// tryNodePort finds out whether the node port can be opened, before anything depends on it. While the node was alone its other ports
// might be where those for nodes are to be.
func (a *App) tryNodePort() error {
	if err := a.listen.Check(false); err != nil {
		return err
	}
	if _, err := a.membership.Advertise(); err != nil || a.nodePortOpen {
		return err
	}
	ln, err := a.listenTCP("node", a.listen.Node)
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeConflict, "can't open the node port: %w", err).WithHint("give --bind or --node-port")
	}
	return ln.Close()
}

// socketGroup is the group whose members are admin over the unix socket, where the host has it.
const socketGroup = "saltpeter"

// groupID gives the id of a group, 0 where there is none. getent also asks directories such as LDAP, which a static binary can't
// ask itself.
func groupID(ctx context.Context, name string) int {
	text := ""
	if g, err := user.LookupGroup(name); err == nil {
		text = g.Gid
	} else {
		ctx, cancel := context.WithTimeout(ctx, lookupLimit)
		defer cancel()
		out, err := bounded.Output(exec.CommandContext(ctx, "getent", "group", name), maxGroupEntry)
		if fields := strings.Split(string(out), ":"); err == nil && len(fields) > 2 {
			text = fields[2]
		}
	}
	id, err := strconv.Atoi(text)
	if err != nil || id < 0 {
		return 0
	}
	return id
}

// maxGroupEntry limits the output of getent, which lists all members of the group, in bytes.
const maxGroupEntry = 1 << 20

// lookupLimit bounds how long a directory may take to answer.
const lookupLimit = 10 * time.Second

// listenSocket opens the unix socket: for this user alone, and for the members of the group if there is one that this
// process may give it to. One that a process which is gone has left behind is replaced; one that answers is another node's.
func listenSocket(path string, group int) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("make the socket's directory: %w", err)
	}
	if c, err := net.DialTimeout("unix", path, time.Second); err == nil {
		_ = c.Close()
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "another node serves the socket %s", path).WithHint("give this one another --socket")
	}
	if there, err := os.Lstat(path); err == nil && there.Mode()&fs.ModeSocket == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "%s exists and is not a socket: refusing to replace it", path).WithHint("give --socket an unused path")
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove a left-over socket: %w", err)
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open socket: %w", err)
	}
	mode := os.FileMode(0o600)
	if group > 0 && os.Chown(path, -1, group) == nil {
		mode = 0o660
	}
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}
