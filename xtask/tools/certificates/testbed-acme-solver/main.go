// Runs cert-manager's solver for one HTTP-01 challenge. cert-manager starts this program in a pod, and passes these flags.
package main

import (
	"flag"
	"log"

	"github.com/cert-manager/cert-manager/pkg/issuer/acme/http/solver"
	"github.com/go-logr/logr"
)

func main() {
	var server solver.HTTP01Solver
	flag.IntVar(&server.ListenPort, "listen-port", 0, "the port")
	flag.StringVar(&server.Domain, "domain", "", "the hostname")
	flag.StringVar(&server.Token, "token", "", "the last part of the path that the authority requests")
	flag.StringVar(&server.Key, "key", "", "the answer")
	flag.Parse()
	log.Fatal(server.Listen(logr.Discard()))
}
