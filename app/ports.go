package app

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/pythonapi"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/app/internal/reach"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/ui"
	"github.com/syscollective/saltpeter/wsgateway"
)

// openPorts opens the ports for API clients and for wrappers, and creates the servers for them.
func (a *App) openPorts() (err error) {
	if err := a.openAPI(); err != nil {
		return err
	}
	if a.membership.IsServing() {
		if a.listeners.wrapper, err = a.listenTCP("wrapper", a.listenAddrs.Wrapper); err != nil {
			return fmt.Errorf("open wrapper port: %w", err)
		}
		localOnly := a.membership.IsStandalone() && a.files.StartSettings().Launcher == model.LauncherLocal
		// Record the URL at which wrappers reach this node.
		a.gateways.OwnURL = ingest.GatewayURL(&a.opts.Node, a.listeners.wrapper, localOnly)
	}
	a.saveListenSettings()
	return a.openGateway()
}

// listenTCP opens a TCP port. kind names its purpose: "node", "api" or "wrapper". The listener is nil if a test has
// disabled that port.
func (a *App) listenTCP(kind, addr string) (net.Listener, error) {
	if a.opts.Hooks.Listen != nil {
		return a.opts.Hooks.Listen(kind, addr)
	}
	return net.Listen("tcp", addr)
}

// openAPI opens the API's ports and unix socket, and creates the API server.
func (a *App) openAPI() error {
	const markInUse = true // the socket cache must not close these sockets as unused
	for _, addr := range a.listenAddrs.API {
		openPort := func() (net.Listener, error) { return a.listenTCP("api", addr) }
		ln, err := a.opts.socketCache.listen(addr, markInUse, openPort)
		if err != nil {
			return fmt.Errorf("open API port: %w", err)
		}
		if ln != nil {
			a.listeners.api = append(a.listeners.api, ln)
		}
	}

	groupID := lookupGroupID(context.Background(), socketGroup)
	if a.opts.Hooks.Listen == nil { // tests that replace the network get no unix socket
		openSocket := func() (net.Listener, error) { return listenUnixSocket(a.listenAddrs.Socket, groupID) }
		socket, err := a.opts.socketCache.listen(a.listenAddrs.Socket, markInUse, openSocket)
		if err != nil {
			return err
		}
		a.listeners.socket = socket
	}

	return a.createAPIServer(groupID)
}

// createAPIServer creates the server for the API, the web UI and the metrics. The members of the Unix group
// socketGroupID have admin access through the unix socket.
func (a *App) createAPIServer(socketGroupID int) error {
	var err error
	a.api, err = server.New(server.Config{
		Node:             a.apiBackend,
		Cluster:          a.members,
		Machines:         machineAPIBackend{a.salt, a.doctor},
		Backups:          a.backups,
		Log:              a.log.With("component", "api"),
		Socket:           a.listenAddrs.Socket,
		AdminGID:         socketGroupID,
		Now:              a.wallClock,
		ChangeTracker:    a.changedRuns,
		DigestKey:        a.keyring.DigestKey(),
		FormatDiagnostic: func(p model.Diagnostic) string { return config.FormatDiagnostics([]model.Diagnostic{p}) },
		Metrics:          promhttp.HandlerFor(a.registry, promhttp.HandlerOpts{}),
		Pages:            ui.Pages(a.log.With("component", "ui")),
		ErrorPage:        ui.ErrorPage(a.log.With("component", "ui")),
		CAPEM:            a.keyring.APIAuthorities,
		IssueCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return a.issueAPICertificate(hello, a.settings.current.Load())
		},
	})
	if err != nil {
		return err
	}

	a.settings.current.Store(new(a.files.StartSettings()))
	a.useTLSFiles(a.settings.listen.TLS)

	// Also serve the HTTP API of the older Python version of Saltpeter.
	pythonapi.Mount(pythonapi.Config{
		Server:  a.api,
		Version: buildinfo.Version(),
		Built:   buildinfo.BuildTime(),
		Log:     a.log.With("component", "pythonapi"),
		Now:     a.wallClock,
	})
	return nil
}

// newCertificateMetrics returns the metrics for the status of the API's TLS certificate.
func (a *App) newCertificateMetrics() []prometheus.Collector {
	// The setting may be removed during a scrape.
	status := func() *api.Certificate { return cmp.Or(a.api.Certificate(), &api.Certificate{}) }
	expiry := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "saltpeter_api_certificate_expiry_timestamp_seconds",
		Help: "When the API certificate expires; 0 if none can be used. Absent without api_tls_cert.",
	}, func() float64 { return millisToSeconds(int64(status().Until)) })

	warnings := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "saltpeter_api_certificate_warnings",
		Help: "1 if the API certificate expires soon or can't be used. Absent without api_tls_cert.",
	}, func() float64 {
		if hasProblem := status().Level != ""; hasProblem {
			return 1
		}
		return 0
	})
	return []prometheus.Collector{expiry, warnings}
}

// apiTLSFiles returns the paths of the API's certificate and key, or nil if the cluster issues it.
func apiTLSFiles(settings *model.Settings) *api.TLSFiles {
	if settings.APITLSCert == "" {
		return nil
	}
	return &api.TLSFiles{Cert: settings.APITLSCert, Key: settings.APITLSKey}
}

func (a *App) newReachRecorder() *reach.Recorder {
	return &reach.Recorder{
		State:         a.state,
		URLs:          a.gateways.URLs,
		HasStableLink: a.node.HasStableLink,
		Propose: func(ctx context.Context, cmd fsm.Command) {
			if _, err := commit.ProposeViaLeader[fsm.Done](ctx, a.peers, model.Actor{}, cmd); err != nil {
				a.log.Warn("record which nodes a machine reaches", "err", err)
			}
		},
	}
}

// openGateway creates the gateway, which is the server that the wrappers on the machines connect to.
func (a *App) openGateway() error {
	tlsConfig, err := a.keyring.GatewayServerTLS()
	if err != nil {
		return fmt.Errorf("make wrapper certificates: %w", err)
	}
	cfg := wsgateway.Config{
		Cluster:        a.membership.ClusterID,
		Node:           a.opts.Node.Name,
		TLS:            tlsConfig,
		Leader:         ingest.LeaderClient{Peers: a.peers, OnHeartbeats: a.resendPendingKills},
		LeaderContact:  a.leaderContactForWrappers,
		Tokens:         a.launchKeys,
		Identity:       a.newIdentityVerifier(),
		KeyFingerprint: a.salt.Client.KeyFingerprint,
		Standbys:       a.localStandbys,
		Log:            a.log,
		Registerer:     a.registry,
		Reachability:   a.newReachRecorder(),

		OnHandshakesQueued: a.localStandbys.ReportQueuedHandshake,
	}
	if a.opts.Hooks.GatewayConfig != nil {
		a.opts.Hooks.GatewayConfig(&cfg)
	}
	a.gateway = wsgateway.New(cfg)
	return nil
}

// newIdentityVerifier returns the verifier that the gateway uses to check the identity of machines.
func (a *App) newIdentityVerifier() wsgateway.IdentityVerifier {
	if a.opts.Hooks.Identity != nil {
		return a.opts.Hooks.Identity
	}

	// A simulated machine proves its identity with a key from the keyring. Real machines use their Salt keys.
	localKeys := wsgateway.LocalMachineKeys(func(machine string) []ed25519.PublicKey {
		return a.keyring.MachineKeys(a.membership.ClusterID, machine)
	})
	settings := func() *model.Settings { return a.state.View().Settings() }
	saltKeys := wsgateway.NewSaltKeyVerifier(a.salt.Keys)
	return ingest.NewProofVerifier(settings, ingest.SharedBarrier(a.waitForBarrier), localKeys, saltKeys)
}
