// Package ui tests the web pages in Chromium, with real nodes behind them. "make test-ui" runs only these tests.
package ui
