// Places a tenant at any replica that answers, and waits until the tenant runs. Each of the two steps may take SECONDS.
//
//	start NAME OWNER CLASS SECONDS
//
// Reads ROADSTEAD_SERVER (addresses with commas between them), ROADSTEAD_CA, ROADSTEAD_CERT and ROADSTEAD_KEY.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"roadstead.dev/client"
	v1 "roadstead.dev/client/roadsteadv1"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 5 {
		log.Fatal("usage: start NAME OWNER CLASS SECONDS")
	}
	timeout, err := time.ParseDuration(os.Args[4] + "s")
	if err != nil {
		log.Fatal(err)
	}
	err = start(os.Args[1], &v1.TenantSpec{Owner: os.Args[2], Class: os.Args[3]}, timeout)
	if notReached, ok := errors.AsType[*client.NotReached](err); ok {
		log.Fatalf("not reached (%v): %v", notReached.Result, err)
	} else if err != nil {
		log.Fatalf("call failed (%s): %v", client.Reason(err), err)
	}
}

func start(name string, spec *v1.TenantSpec, timeout time.Duration) error {
	files := client.Files{CA: os.Getenv("ROADSTEAD_CA"), Cert: os.Getenv("ROADSTEAD_CERT"), Key: os.Getenv("ROADSTEAD_KEY")}
	replicas, err := client.ConnectReplicas(strings.Split(os.Getenv("ROADSTEAD_SERVER"), ","), files)
	if err != nil {
		return err
	}
	defer replicas.Close()

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	placed, err := v1.NewPlacementServiceClient(replicas).PlaceTenant(ctx, &v1.PlaceTenantRequest{Name: name, Spec: spec})
	if err != nil {
		return err
	}
	fmt.Println("placed", name, "at revision", placed.GetRevision().GetIndex())

	change := &v1.WaitTenantsRequest{Names: []string{name}, Revision: placed.GetRevision(), Timeout: durationpb.New(timeout)}
	if _, err := client.Wait(context.Background(), replicas, change); err != nil {
		return err
	}
	fmt.Println(name, "runs")
	return nil
}
