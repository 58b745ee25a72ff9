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

// openNodePort opens the port for connections from other nodes and fills in the network fields of cfg. A standalone or
// removed node has no peers, so it does not listen.
func (a *App) openNodePort(cfg *cluster.Config) error {
	cfg.Dial = a.opts.Seams.Dial
	if cfg.Dial == nil {
		cfg.Dial = a.dnsCache.Dial
	}
	var err error
	if cfg.TLS, err = a.keyring.NodeTLS(cfg.ID); err != nil {
		return fmt.Errorf("make node certificates: %w", err)
	}
	addr, required := "", true
	for _, p := range a.opts.Peers {
		if p.ID == cfg.ID {
			addr, cfg.Advertise = p.Addr, p.Addr
		}
	}
	switch a.membership.Standing {
	case member.Removed:
		cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, member.ErrRemoved }
	case member.Waiting, member.Clustered:
		advertise, err := a.membership.AdvertiseAddr()
		if err != nil {
			return err
		}
		addr = a.listenAddrs.Node
		cfg.Advertise = advertise
		cfg.Wait = !a.membership.IsFounder()
	case member.Undecided:
		// Listen if possible, so that the nodes it is about to join can learn that it is idle.
		addr = a.listenAddrs.Node
		required = false
	case member.Standalone:
		// A standalone node listens only if it has static peers.
	}
	if addr != "" {
		cfg.Listener, err = a.listenTCP("node", addr)
		if err != nil && required {
			return fmt.Errorf("open node port: %w", err)
		}
	}
	if cfg.Listener == nil {
		cfg.Listener = &neverAcceptingListener{closed: make(chan struct{})}
	}
	a.nodePortOpen = addr != "" && err == nil
	return nil
}

// neverAcceptingListener is a net.Listener that never accepts a connection. Accept blocks until Close is called.
type neverAcceptingListener struct {
	closed chan struct{}
	once   sync.Once
}

func (l *neverAcceptingListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *neverAcceptingListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *neverAcceptingListener) Addr() net.Addr { return &net.TCPAddr{} }

// listenTCP opens a port of the given kind, which is "node", "api" or "wrapper". The listener is nil if a test hook
// chooses not to serve that port.
func (a *App) listenTCP(kind, addr string) (net.Listener, error) {
	if a.opts.Seams.Listen != nil {
		return a.opts.Seams.Listen(kind, addr)
	}
	return net.Listen("tcp", addr)
}

// apiTLSFiles returns the paths of the API's certificate and key, or nil if the API uses plain HTTP.
func apiTLSFiles(settings *saltpeter.Settings) *api.TLSFiles {
	if settings.APITLSCert == "" {
		return nil
	}
	return &api.TLSFiles{Cert: settings.APITLSCert, Key: settings.APITLSKey}
}

// openAPI opens the API's ports and unix socket, and creates the API server.
func (a *App) openAPI() error {
	for _, addr := range a.listenAddrs.API {
		ln, err := a.opts.heldPorts.listen(addr, true, func() (net.Listener, error) { return a.listenTCP("api", addr) })
		if err != nil {
			return fmt.Errorf("open API port: %w", err)
		}
		if ln != nil {
			a.listeners.api = append(a.listeners.api, ln)
		}
	}
	group := lookupGroupID(context.Background(), socketGroup)
	if a.opts.Seams.Listen == nil {
		socket, err := a.opts.heldPorts.listen(a.listenAddrs.Socket, true, func() (net.Listener, error) {
			return listenUnixSocket(a.listenAddrs.Socket, group)
		})
		if err != nil {
			return err
		}
		a.listeners.socket = socket
	}
	settings := a.files.StartSettings()
	certFiles := apiTLSFiles(&settings)
	var err error
	a.api, err = server.New(server.Config{
		TLS:         certFiles,
		Node:        a.apiBackend,
		Cluster:     a.members,
		Machines:    machineAPIBackend{a.salt, a.doctor},
		Backups:     a.backups,
		Log:         a.log.With("component", "api"),
		Socket:      a.listenAddrs.Socket,
		Group:       group,
		Now:         a.wallClock,
		Touched:     a.changedRuns,
		ShowProblem: func(p saltpeter.Problem) string { return config.Format([]saltpeter.Problem{p}) },
		Metrics:     promhttp.HandlerFor(a.registry, promhttp.HandlerOpts{}),
		Pages:       ui.Pages(a.log.With("component", "ui")),
		ProblemPage: ui.ProblemPage(a.log.With("component", "ui")),
	})
	if err != nil {
		return err
	}
	if certFiles != nil {
		a.api.Certificate() // logs any problem with the certificate at startup
		expiry := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "saltpeter_api_certificate_expiry_timestamp_seconds",
			Help: "When the API certificate expires; 0 if none can be used. Absent without TLS.",
		}, func() float64 { return float64(a.api.Certificate().Until) / 1000 })
		warnings := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "saltpeter_api_certificate_warnings",
			Help: "1 if the API certificate expires soon or can't be used. Absent without TLS.",
		}, func() float64 { return float64(min(len(a.api.Certificate().Level), 1)) })
		a.registry.MustRegister(expiry, warnings)
	}
	pythonapi.Mount(pythonapi.Config{
		Server:  a.api,
		Node:    a.apiBackend,
		Version: buildinfo.Version(),
		Built:   buildinfo.BuildTime(),
		Log:     a.log.With("component", "pythonapi"),
		Now:     a.wallClock,
	})
	return nil
}

// newIdentityVerifier returns the verifier that the gateway uses to check the identity of machines.
func (a *App) newIdentityVerifier() wsgateway.IdentityVerifier {
	if a.opts.Seams.Identity != nil {
		return a.opts.Seams.Identity
	}
	localKeys := wsgateway.LocalMachineKeys{
		Made: wsgateway.NewFileKeyVerifier(local.KeysDir(salt.LocalStateDir(&a.opts.Node), a.membership.ClusterID)),
		Derived: func(machine string) []ed25519.PublicKey {
			return a.keyring.MachineKeys(a.membership.ClusterID, machine)
		},
	}
	settings := func() *saltpeter.Settings { return a.state.View().Settings() }
	return ingest.NewProofVerifier(settings, ingest.SharedBarrier(a.waitForBarrier), localKeys,
		wsgateway.NewSaltKeyVerifier(a.salt.Keys))
}

func (a *App) openGateway() error {
	tls, err := a.keyring.GatewayServerTLS()
	if err != nil {
		return fmt.Errorf("make wrapper certificates: %w", err)
	}
	cfg := wsgateway.Config{
		Cluster:    a.membership.ClusterID,
		Node:       a.opts.Node.Name,
		TLS:        tls,
		Leader:     ingest.LeaderClient{Peers: a.peers, Alive: a.resendPendingKills},
		Contact:    a.node.LeaderContact,
		Tokens:     a.launchKeys,
		Identity:   a.newIdentityVerifier(),
		KeyMark:    a.salt.Client.KeyFingerprint,
		Waiters:    a.localStandbys,
		Log:        a.log,
		Registerer: a.registry,
	}
	if a.opts.Seams.Gateway != nil {
		a.opts.Seams.Gateway(&cfg)
	}
	a.gateway = wsgateway.New(cfg)
	return nil
}

// checkPeerPortAvailable checks that this node can open its port for traffic between nodes. Call it before a standalone
// node restarts as a cluster member. A standalone node never opens that port, so a conflict with its other ports would
// have gone unnoticed.
func (a *App) checkPeerPortAvailable() error {
	if err := a.listenAddrs.Check(false); err != nil {
		return err
	}
	if _, err := a.membership.AdvertiseAddr(); err != nil || a.nodePortOpen {
		return err
	}
	ln, err := a.listenTCP("node", a.listenAddrs.Node)
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeConflict, "can't open the node port: %w", err).
			WithHint("set --bind or --node-port")
	}
	return ln.Close()
}

// socketGroup is the Unix group whose members have admin access through the unix socket, if the group exists.
const socketGroup = "saltpeter"

// lookupGroupID returns the ID of the named Unix group, or 0 if there is no such group. It falls back to getent,
// because a static binary can't query directory services such as LDAP.
func lookupGroupID(ctx context.Context, name string) int {
	gidText := ""
	if g, err := user.LookupGroup(name); err == nil {
		gidText = g.Gid
	} else {
		ctx, cancel := context.WithTimeout(ctx, groupLookupTimeout)
		defer cancel()
		out, err := bounded.Output(exec.CommandContext(ctx, "getent", "group", name), maxGetentOutputBytes)
		if fields := strings.Split(string(out), ":"); err == nil && len(fields) > 2 {
			gidText = fields[2]
		}
	}
	id, err := strconv.Atoi(gidText)
	if err != nil || id < 0 {
		return 0
	}
	return id
}

// maxGetentOutputBytes limits the output of "getent group", which lists all members of the group.
const maxGetentOutputBytes = 1 << 20

// groupLookupTimeout limits how long getent may take to query a directory service.
const groupLookupTimeout = 10 * time.Second

// listenUnixSocket listens on the unix socket at path. It replaces a stale socket from a dead process, but fails if
// another node still accepts connections there.
//
// Access is limited to the current user and to the members of the given group. The group gets no access if groupID is 0
// or if this process may not assign that group.
func listenUnixSocket(path string, groupID int) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("make the socket's directory: %w", err)
	}
	if c, err := net.DialTimeout("unix", path, time.Second); err == nil {
		_ = c.Close()
		return nil, saltpeter.Errorf(saltpeter.CodeConflict, "another node is listening on the socket %s", path).
			WithHint("start this node with a different --socket")
	}
	if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSocket == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeConflict,
			"%s exists and is not a socket: refusing to replace it", path).
			WithHint("give --socket an unused path")
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove a left-over socket: %w", err)
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open socket: %w", err)
	}
	mode := os.FileMode(0o600)
	if groupID > 0 && os.Chown(path, -1, groupID) == nil {
		mode = 0o660
	}
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}
