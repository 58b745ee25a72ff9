package wrapper

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/fileutil"
)

// Gateways is what the wrappers of one machine tell each other of where nodes are. All nodes may get new addresses while a command runs. Its
// wrapper then knows none of them, but one that is launched afterwards does.
type Gateways interface {
	// Note takes the URLs of all gateways, as a node or a new launch has told them.
	Note(urls []string)
	// Known gives those that were noted last.
	Known() []string
}

// gatewaysFile has a URL on each line. Whoever can't read or write it does without: nothing is lost by that which was not before.
type gatewaysFile string

func gatewaysIn(state string) gatewaysFile { return gatewaysFile(filepath.Join(state, "gateways")) }

// Note implements Gateways.
func (f gatewaysFile) Note(urls []string) {
	text := []byte(strings.Join(slices.Sorted(slices.Values(urls)), "\n") + "\n")
	if old, err := os.ReadFile(string(f)); err != nil || !bytes.Equal(old, text) {
		_ = fileutil.WriteAtomic(string(f), text) // see above
	}
}

// Known implements Gateways.
func (f gatewaysFile) Known() []string {
	text, err := os.ReadFile(string(f))
	if err != nil {
		return nil
	}
	urls, err := parseURLs(strings.Join(strings.Fields(string(text)), ","))
	if err != nil {
		return nil
	}
	return urls
}

// shareLaunch shares what this wrapper's launch says, once a node has answered it. Load balancers of a single job are left out.
func (s *Session) shareLaunch() {
	if s.waits == nil {
		s.share(slices.DeleteFunc(slices.Clone(s.opts.URLs), func(url string) bool { return slices.Contains(s.opts.First, url) }))
	}
}

// share tells the other wrappers of this machine where gateways are. Nothing waits for the disk.
func (s *Session) share(urls []string) {
	if known := s.parts.Gateways; known != nil && len(urls) > 0 {
		s.wg.Go(func() { known.Note(urls) })
	}
}

// askOthers takes up where other wrappers of this machine were told of gateways, since none answers where this one looks.
func (s *Session) askOthers() {
	if s.parts.Gateways == nil {
		return
	}
	for _, url := range s.parts.Gateways.Known() {
		if !slices.Contains(s.urls, url) && len(s.urls) < maxURLs {
			s.urls = append(slices.Clip(s.urls), url)
		}
	}
}
