package app

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// listenFile is the file in the data directory that stores the listenSettings that the node last used.
const listenFile = "listen.json"

// listenSettings holds the cluster settings that decide how clients and wrappers reach a node.
type listenSettings struct {
	APIOpen bool         `json:"api_ws"`
	API     bindAddress  `json:"api"`
	Wrapper bindAddress  `json:"wrapper"`
	TLS     api.TLSFiles `json:"tls"` // empty for the cluster's certificate
}

type bindAddress struct {
	Host string `json:"host"`
	Port int    `json:"port"`
}

func listenSettingsOf(s *model.Settings) listenSettings {
	return listenSettings{
		APIOpen: s.APIOnNetwork,
		API:     bindAddress{s.APIBind, s.APIPort},
		Wrapper: bindAddress{s.WrapperBind, s.WrapperPort},
		TLS:     api.TLSFiles{Cert: s.APITLSCert, Key: s.APITLSKey},
	}
}

func (l listenSettings) addresses(node *config.Node) config.ListenerAddresses {
	return config.ListenAddresses(*node, model.Settings{
		APIOnNetwork: l.APIOpen, APIBind: l.API.Host, APIPort: l.API.Port,
		WrapperBind: l.Wrapper.Host, WrapperPort: l.Wrapper.Port,
	})
}

// chooseListenSettings returns the settings with which the node opens its ports. A node must run to receive a
// correction, so it replaces settings that don't work with those that it last used.
func (a *App) chooseListenSettings() listenSettings {
	wanted := listenSettingsOf(new(a.files.StartSettings()))
	candidates := []listenSettings{wanted}

	var last listenSettings
	text, err := os.ReadFile(filepath.Join(a.opts.Node.DataDir, listenFile))
	hasLast := err == nil && json.Unmarshal(text, &last) == nil
	if hasLast {
		candidates = append(candidates, last)
	}
	if a.files.IsPushed() { // nobody can correct these settings while the node is down
		candidates = append(candidates, listenSettingsOf(new(model.DefaultSettings())))
	}

	chosen := a.firstUsableAddresses(candidates)
	chosen.TLS = wanted.TLS
	// An address that is meant to have TLS from the beginning must never serve plain HTTP.
	opensPlainHTTP := last.TLS.Cert == "" && (chosen.APIOpen != last.APIOpen || chosen.API != last.API)
	if hasLast && !opensPlainHTTP && checkTLSFiles(wanted.TLS) != nil {
		chosen.TLS = last.TLS
	}
	return chosen
}

// firstUsableAddresses combines the first usable addresses for the API and for wrappers. If there are none, it returns
// the first candidate, so that opening the ports reports its error.
func (a *App) firstUsableAddresses(candidates []listenSettings) listenSettings {
	for _, forWrappers := range candidates {
		for _, combined := range candidates {
			combined.Wrapper = forWrappers.Wrapper
			if a.checkAddresses(combined.addresses(&a.opts.Node)) == nil {
				return combined
			}
		}
	}
	return candidates[0]
}

// checkAddresses returns an error if the node could not start with the given addresses for the API and for wrappers.
func (a *App) checkAddresses(addrs config.ListenerAddresses) error {
	if err := addrs.Check(a.membership.IsStandalone()); err != nil {
		return err
	}
	if a.opts.Hooks.Listen != nil { // a test has replaced the network
		return nil
	}

	a.settings.probeMu.Lock()
	defer a.settings.probeMu.Unlock()
	for _, addr := range append([]string{addrs.Wrapper}, addrs.API...) {
		ln, err := net.Listen("tcp", addr)
		if err == nil {
			ln.Close()
		} else if !errors.Is(err, syscall.EADDRINUSE) || !a.holdsPortOf(addr) {
			return err
		}
	}
	return nil
}

// holdsPortOf reports whether this node itself listens on the port of addr.
func (a *App) holdsPortOf(addr string) bool {
	_, port, _ := net.SplitHostPort(addr)
	held := slices.Concat(a.opts.socketCache.addresses(), a.listenAddrs.API, []string{a.listenAddrs.Wrapper})
	return slices.ContainsFunc(held, func(own string) bool { return strings.HasSuffix(own, ":"+port) })
}

// checkTLSFiles returns an error if files are named, and clients could not connect with them.
func checkTLSFiles(files api.TLSFiles) error {
	if files.Cert == "" {
		return nil
	}
	if status := files.Check(time.Now()); status.Level == api.LevelFail {
		return errors.New(status.Problem)
	}
	return nil
}

func (a *App) saveListenSettings() {
	text, _ := json.Marshal(a.settings.listen) // strings and numbers always encode
	if err := fileutil.WriteAtomic(filepath.Join(a.opts.Node.DataDir, listenFile), text); err != nil {
		a.log.Warn("can't record the addresses that work", "err", err)
	}
}
