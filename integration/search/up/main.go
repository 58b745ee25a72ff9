// Command up runs a search server on loopback for experiments, until it is interrupted. Its only argument is the
// server's name, such as elasticsearch-8.19.5.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/syscollective/saltpeter/integration/search"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(args) != 1 {
		return fmt.Errorf("name a server: %s", strings.Join(search.SupportedServers, ", "))
	}
	dir, err := os.MkdirTemp("", "search-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil {
		return err
	}
	server, err := search.New(ctx, args[0], dir, nil)
	if err != nil {
		return err
	}
	if err := server.Start(ctx); err != nil {
		return errors.Join(err, server.Stop())
	}
	product, _, _ := strings.Cut(args[0], "-")
	fmt.Printf("%s serves on %s\n\n"+
		"  saltpeter_config:\n    %s: %s\n\n"+
		"The documents: curl '%s/saltpeter-*/_search?pretty&sort=@timestamp'\n"+
		"Ctrl-C ends it, and deletes what it holds.\n",
		server.Name, server.URL, product, server.URL, server.URL)
	<-ctx.Done()
	return server.Stop()
}
