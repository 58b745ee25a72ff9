package hosts

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

// NameServer is a minimal DNS server that answers queries for A records.
type NameServer struct {
	addr string
	conn net.PacketConn
	done chan struct{}

	mu      sync.Mutex // guards records and down
	records map[string][]string
	down    bool
}

// StartNameServer starts a DNS server on port 53 of h. The caller must close it.
func (s *Switch) StartNameServer(h *Host) (*NameServer, error) {
	n := &NameServer{addr: s.Addr(h), done: make(chan struct{}), records: map[string][]string{}}
	err := h.Do(func() (err error) {
		n.conn, err = net.ListenPacket("udp4", ":53")
		return err
	})
	if err != nil {
		return nil, err
	}
	go n.serve()
	return n, nil
}

// Set replaces the addresses that name resolves to.
func (n *NameServer) Set(name string, addrs ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.records[name+"."] = addrs
}

// SetDown simulates an outage of the server's host. While down is true, the server ignores all queries.
func (n *NameServer) SetDown(down bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = down
}

// Close stops the server and waits for its goroutine.
func (n *NameServer) Close() {
	_ = n.conn.Close() // makes serve return
	<-n.done
}

func (n *NameServer) serve() {
	defer close(n.done)
	buf := make([]byte, 4096)
	for {
		size, from, err := n.conn.ReadFrom(buf)
		if err != nil {
			return
		}
		if reply := n.buildReply(buf[:size]); reply != nil {
			_, _ = n.conn.WriteTo(reply, from) // the client retries if the reply is lost
		}
	}
}

// buildReply returns the reply to a DNS query. It returns nil if the server is down or the query is malformed.
func (n *NameServer) buildReply(query []byte) []byte {
	var parser dnsmessage.Parser
	header, err := parser.Start(query)
	if err != nil {
		return nil
	}
	question, err := parser.Question()
	if err != nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down {
		return nil
	}
	addrs, known := n.records[strings.ToLower(question.Name.String())]
	msg := dnsmessage.Message{
		ID: header.ID, Response: true, RecursionDesired: header.RecursionDesired, RecursionAvailable: true,
		Questions: []dnsmessage.Question{question},
	}
	if !known {
		msg.RCode = dnsmessage.RCodeNameError
	}
	for _, addr := range addrs {
		if ip, err := netip.ParseAddr(addr); err == nil && question.Type == dnsmessage.TypeA {
			msg.Answers = append(msg.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET},
				Body:   &dnsmessage.AResource{A: ip.As4()},
			})
		}
	}
	reply, err := msg.Pack()
	if err != nil {
		return nil
	}
	return reply
}

// CommandPrefix returns a command prefix that runs a program on h, like [Namespace.CommandPrefix], and makes the
// program resolve names only through this server. It writes replacements for /etc/resolv.conf and /etc/hosts into dir.
func (n *NameServer) CommandPrefix(h *Host, dir string) ([]string, error) {
	resolvFile := filepath.Join(dir, "resolv.conf")
	hostsFile := filepath.Join(dir, "hosts")
	files := map[string]string{resolvFile: "nameserver " + n.addr + "\n", hostsFile: "127.0.0.1 localhost\n"}
	for path, text := range files {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return nil, fmt.Errorf("write what names are found by: %w", err)
		}
	}
	const script = `mount --bind "$0" /etc/resolv.conf && mount --bind "$1" /etc/hosts && shift && exec "$@"`
	return append(h.CommandPrefix(), "unshare", "-m", "sh", "-c", script, resolvFile, hostsFile), nil
}
