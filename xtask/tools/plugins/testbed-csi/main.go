// A CSI driver for tests. It stands in for the disks of a cloud: Kubernetes and its real sidecars create, attach, mount and delete its volumes.
//
//	testbed-csi STORAGE NODE SOCKET
//
// All state is in the folder STORAGE. Therefore the drivers of several nodes and clusters can serve one storage, if their nodes have different
// names. In reading order: storage.go (the folder), controller.go (creates and attaches), node.go (mounts), moment.go (copies disks),
// snapshots.go (the calls for snapshots).
package main

import (
	"context"
	"errors"
	"log"
	"net"
	"os"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(arguments []string) error {
	if len(arguments) != 3 {
		return errors.New("usage: testbed-csi STORAGE NODE SOCKET")
	}
	folder, name, socket := arguments[0], arguments[1], arguments[2]
	if err := errors.Join(os.MkdirAll(folder, 0o755), os.MkdirAll(filepath.Dir(socket), 0o755)); err != nil {
		return err
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(storage(folder).serveLocked))
	csi.RegisterIdentityServer(server, identity{})
	csi.RegisterControllerServer(server, controller{storage: storage(folder)})
	csi.RegisterGroupControllerServer(server, groupController{storage: storage(folder)})
	csi.RegisterNodeServer(server, node{storage: storage(folder), name: name})
	return server.Serve(listener)
}

type identity struct {
	csi.UnimplementedIdentityServer
}

func (identity) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: "csi.testbed", VendorVersion: "1"}, nil
}

func (identity) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	response := &csi.GetPluginCapabilitiesResponse{}
	for _, kind := range []csi.PluginCapability_Service_Type{
		csi.PluginCapability_Service_CONTROLLER_SERVICE,
		csi.PluginCapability_Service_GROUP_CONTROLLER_SERVICE,
	} {
		service := &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.PluginCapability{Type: service})
	}
	return response, nil
}

func (identity) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}
