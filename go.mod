module github.com/syscollective/saltpeter

go 1.27.0

// Newer raft and memberlist need a go-metrics without the compat package that raft-boltdb imports.
// Upgrade all three together, once raft-boltdb has a release that allows it.
require (
	github.com/adhocore/gronx v1.20.18 // a second parser for schedule fields; tests compare with it
	github.com/chromedp/cdproto v0.162.11 // tests: Chromium's protocol
	github.com/chromedp/chromedp v0.25.3 // tests: drives Chromium
	github.com/coder/websocket v1.8.17 // between wrapper and gateway
	github.com/coreos/go-oidc/v3 v3.22.0 // single sign-on: keys and signatures
	github.com/coreos/go-systemd/v22 v22.8.0 // readiness and watchdog messages
	github.com/emersion/go-sasl v0.0.0-20241020182733-b788ff22d5a6 // tests: logins of the mail server
	github.com/emersion/go-smtp v0.26.1 // tests: a mail server
	github.com/fxamacker/cbor/v2 v2.10.0 // log entries, snapshots and node requests: compact, deterministic, strict
	github.com/godbus/dbus/v5 v5.2.4 // asks systemd for a wrapper's scope, also without a bus
	github.com/hashicorp/go-hclog v1.6.3 // raft's logger, adapted to slog
	github.com/hashicorp/golang-lru/v2 v2.0.7 // caches of computed values
	github.com/hashicorp/memberlist v0.6.0 // encrypted gossip, to find nodes that moved
	github.com/hashicorp/raft v1.7.3 // consensus; cluster/DESIGN.md lists what we assume of it and of bbolt
	github.com/hashicorp/raft-boltdb/v2 v2.3.1 // Raft's log on disk
	github.com/jedib0t/go-pretty/v6 v6.10.0 // spctl's tables, with wide characters
	github.com/klauspost/compress v1.21.1 // tests: packs the releases' data; gzip's files are five times as large
	github.com/prometheus/client_golang v1.25.0 // metrics
	github.com/prometheus/procfs v0.23.0 // finds the zombies that a node inherits as PID 1
	github.com/santhosh-tekuri/jsonschema/v6 v6.0.3 // tests: checks answers against openapi.json
	github.com/spf13/cobra v1.10.2 // spctl's command line
	github.com/spf13/pflag v1.1.0 // flags
	github.com/teambition/rrule-go v1.8.2 // parses the rules of recurring iCalendar events; tests compare with its expansion
	github.com/tidwall/btree v1.8.2 // maps that copy in O(1), for views and snapshots
	github.com/wneessen/go-mail v0.8.2 // mail with STARTTLS and logins; net/smtp is frozen
	github.com/yuin/goldmark/v2 v2.2.1 // parses the manual, which spctl help renders for terminals
	github.com/zitadel/oidc/v3 v3.57.3 // tests: a certified OpenID provider
	go.etcd.io/bbolt v1.5.1 // the file format under raft-boltdb
	go.yaml.in/yaml/v3 v3.0.6 // YAML with positions; v4 refuses files that work today, such as "key: 'x'#comment"
	golang.org/x/net v0.65.0 // tests: a name server
	golang.org/x/oauth2 v0.38.0 // single sign-on: code flow with PKCE
	golang.org/x/sync v0.25.0 // errgroup, singleflight
	golang.org/x/sys v0.51.0 // system calls
	golang.org/x/text v0.45.0 // files in UTF-16
	golang.org/x/time v0.16.0 // rate limits
	mvdan.cc/sh/v3 v3.15.0 // parses the commands of jobs and crontabs, and env_file secrets
	pgregory.net/rapid v1.3.0 // tests: properties
)

require (
	github.com/armon/go-metrics v0.4.1 // indirect
	github.com/beorn7/perks v1.0.1 // indirect
	github.com/bmatcuk/doublestar/v4 v4.10.9 // indirect
	github.com/boltdb/bolt v1.3.1 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/clipperhouse/uax29/v2 v2.7.1 // indirect
	github.com/cpuguy83/go-md2man/v2 v2.0.7 // indirect
	github.com/fatih/color v1.19.0 // indirect
	github.com/go-chi/chi/v5 v5.5.0 // indirect
	github.com/go-jose/go-jose/v4 v4.1.9 // indirect
	github.com/go-json-experiment/json v1.27.2 // indirect
	github.com/go-logr/logr v1.4.4 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	github.com/google/btree v1.1.3 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/gorilla/securecookie v1.1.2 // indirect
	github.com/hashicorp/errwrap v1.1.0 // indirect
	github.com/hashicorp/go-immutable-radix v1.3.1 // indirect
	github.com/hashicorp/go-metrics v0.6.0 // indirect
	github.com/hashicorp/go-msgpack/v2 v2.1.5 // indirect
	github.com/hashicorp/go-multierror v1.1.1 // indirect
	github.com/hashicorp/go-sockaddr v1.0.7 // indirect
	github.com/hashicorp/golang-lru v1.0.2 // indirect
	github.com/inconshreveable/mousetrap v1.1.0 // indirect
	github.com/mattn/go-colorable v0.1.17 // indirect
	github.com/mattn/go-isatty v0.0.24 // indirect
	github.com/mattn/go-runewidth v0.0.35 // indirect
	github.com/miekg/dns v1.1.76 // indirect
	github.com/muhlemmer/gu v0.3.1 // indirect
	github.com/muhlemmer/httpforwarded v0.1.0 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/pandatix/go-abnf v0.6.0 // indirect
	github.com/prometheus/client_model v0.6.3 // indirect
	github.com/prometheus/common v0.75.0 // indirect
	github.com/rivo/uniseg v0.4.7 // indirect
	github.com/rs/cors v1.12.0 // indirect
	github.com/russross/blackfriday/v2 v2.1.0 // indirect
	github.com/sean-/seed v0.0.0-20170313163322-e2103e2c3529 // indirect
	github.com/x448/float16 v0.8.4 // indirect
	github.com/zitadel/schema v1.3.2 // indirect
	go.opentelemetry.io/auto/sdk v1.2.2 // indirect
	go.opentelemetry.io/otel v1.48.0 // indirect
	go.opentelemetry.io/otel/log v1.48.0 // indirect
	go.opentelemetry.io/otel/metric v1.48.0 // indirect
	go.opentelemetry.io/otel/trace v1.48.0 // indirect
	golang.org/x/crypto v0.62.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)
