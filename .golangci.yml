version: "2"
run:
  build-tags: [system, crashpoints, man, upgrade, kernel]
linters:
  default: standard
  enable:
    - bodyclose
    - copyloopvar
    - errorlint
    - forbidigo
    - gocritic
    - lll
    - misspell
    - nilerr
    - revive
    - unconvert
    - unparam
    - usestdlibvars
    - wastedassign
  settings:
    lll:
      line-length: 120
      tab-width: 4
    staticcheck:
      checks: [all, -QF1001, -QF1002, -QF1008, -QF1011, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
    misspell:
      ignore-rules: [strat]
    forbidigo:
      forbid:
        - pattern: ^log\.Fatal
          msg: errors go up to main
        - pattern: ^os\.Exit$
          msg: only main ends the process
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: error-naming
        - name: context-as-argument
        - name: unexported-return
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - os.Remove
        - os.RemoveAll
        - (*github.com/coder/websocket.Conn).CloseNow
        - (*github.com/syscollective/saltpeter/internal/storage/outlog.SegmentReader).Close
        - (*github.com/syscollective/saltpeter/internal/test/vnet.listener).Close
        - (*github.com/syscollective/saltpeter/cluster.trackedConn).Close
        - fmt.Fprintln
        - fmt.Fprintf
        - fmt.Fprint
  exclusions:
    rules:
      - path: ^fsm/command\.go
        text: "exported method .*\\.Code should have comment"
      - path: ^cmd/|^integration/.*main\.go$
        linters: [forbidigo]
      - path: _test\.go
        linters: [unparam, errcheck, forbidigo, revive, usestdlibvars, wastedassign, bodyclose, gocritic, errorlint]
formatters:
  enable:
    - gofmt
