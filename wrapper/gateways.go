package wrapper

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// GatewayCache is a list of gateway URLs that the wrappers on one machine share. If all nodes get new addresses while a
// command is running, the command's wrapper can learn them from a wrapper that was launched later.
type GatewayCache interface {
	// Save replaces the stored list of gateway URLs.
	Save(urls []string)
	// Load returns the list of gateway URLs that was stored last.
	Load() []string
}

// fileGatewayCache is a GatewayCache that is stored in a file, one URL per line. The string is the file's path. Read
// and write errors are ignored, because a wrapper also works without the list.
type fileGatewayCache string

func newFileGatewayCache(stateDir string) fileGatewayCache {
	return fileGatewayCache(filepath.Join(stateDir, "gateways"))
}

// Save implements GatewayCache.
func (f fileGatewayCache) Save(urls []string) {
	sorted := slices.Sorted(slices.Values(urls))
	text := []byte(strings.Join(sorted, "\n") + "\n")
	stored, err := os.ReadFile(string(f))
	if err == nil && bytes.Equal(stored, text) {
		return
	}
	_ = fileutil.WriteAtomic(string(f), text) // the list is optional
}

// Load implements GatewayCache.
func (f fileGatewayCache) Load() []string {
	text, err := os.ReadFile(string(f))
	if err != nil {
		return nil
	}
	lines := strings.Fields(string(text))
	urls, err := parseURLs(strings.Join(lines, ","))
	if err != nil {
		return nil
	}
	return urls
}

// cacheGatewayURLsFromLaunch shares the gateway URLs from the command line with the other wrappers on this machine. It
// is called once a node has accepted the wrapper. It does nothing in a standby wrapper.
func (s *Session) cacheGatewayURLsFromLaunch() {
	if s.standby != nil {
		return
	}

	// Omit the launch's preferred URLs, because they may point to a load balancer that is meant for one job only.
	isPreferred := func(url string) bool { return slices.Contains(s.opts.PreferredURLs, url) }
	urls := slices.DeleteFunc(slices.Clone(s.opts.URLs), isPreferred)
	s.cacheGatewayURLs(urls)
}

// cacheGatewayURLs stores gateway URLs for the other wrappers on this machine. It writes in the background, so that a
// slow disk can't block the session.
func (s *Session) cacheGatewayURLs(urls []string) {
	if cache := s.deps.Gateways; cache != nil && len(urls) > 0 {
		s.wg.Go(func() { cache.Save(urls) })
	}
}

// loadCachedGatewayURLs extends the session's list of gateways with the URLs that other wrappers on this machine have
// stored. It is called when none of the known gateways responds.
func (s *Session) loadCachedGatewayURLs() {
	if s.deps.Gateways == nil {
		return
	}
	for _, url := range s.deps.Gateways.Load() {
		if !slices.Contains(s.urls, url) && len(s.urls) < maxGatewayURLs {
			s.urls = append(slices.Clip(s.urls), url) // Clip, because s.urls may share its array with s.opts.URLs
		}
	}
}

// updateGatewayURLs adopts the comma-separated list of gateway URLs that a node has sent, in place of any earlier list.
func (s *Session) updateGatewayURLs(list string) {
	reported, err := parseURLs(list)
	if err != nil {
		s.log.Warn("ignoring a node's list of gateways", "err", err)
		return
	}
	s.cacheGatewayURLs(reported)

	// Keep the URLs from the command line, because one of them may be a stable address that always leads to some node.
	s.urls, _ = uniqueAndPreferredURLs(slices.Concat(s.opts.URLs, reported)) // only to remove duplicates
}
