package server

import (
	"time"
)

// ForceCertCheck makes the server check the certificate files the next time it needs the certificate.
func (s *Server) ForceCertCheck() {
	certs := s.certs.Load()
	certs.mu.Lock()
	defer certs.mu.Unlock()
	certs.lastCheck = time.Time{}
}
