package main

import (
	"context"
	"os"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The attach limit that the scheduler enforces. Machines in clouds have similar limits.
const maxVolumesPerNode = 25

// Mounts attached volumes: once for the node, and from there for each pod.
type node struct {
	csi.UnimplementedNodeServer
	storage storage
	name    string
}

func (n node) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: n.name, MaxVolumesPerNode: maxVolumesPerNode}, nil
}

func (node) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	response := &csi.NodeGetCapabilitiesResponse{}
	for _, kind := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		rpc := &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.NodeServiceCapability{Type: rpc})
	}
	return response, nil
}

func (n node) NodeStageVolume(_ context.Context, request *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	volume, err := n.storage.volume(request.VolumeId)
	if err != nil {
		return nil, err
	}
	if !exists(volume.attachment(n.name)) {
		return nil, status.Errorf(codes.FailedPrecondition, "the volume is not attached to %s", n.name)
	}
	if exists(volume.disk()) {
		return &csi.NodeStageVolumeResponse{}, mount(volume.disk(), request.StagingTargetPath, "loop,noinit_itable")
	}
	return &csi.NodeStageVolumeResponse{}, mount(volume.share(), request.StagingTargetPath, "bind")
}

func (node) NodeUnstageVolume(_ context.Context, request *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	return &csi.NodeUnstageVolumeResponse{}, unmount(request.StagingTargetPath)
}

func (n node) NodePublishVolume(_ context.Context, request *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	if !isMounted(request.StagingTargetPath) {
		return nil, status.Errorf(codes.FailedPrecondition, "the volume is not staged on %s", n.name)
	}
	options := "bind"
	if request.Readonly {
		options += ",ro"
	}
	return &csi.NodePublishVolumeResponse{}, mount(request.StagingTargetPath, request.TargetPath, options)
}

func (node) NodeUnpublishVolume(_ context.Context, request *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	err := unmount(request.TargetPath)
	if err == nil && exists(request.TargetPath) {
		err = os.Remove(request.TargetPath)
	}
	return &csi.NodeUnpublishVolumeResponse{}, err
}

func isMounted(path string) bool {
	return execute("mountpoint", "--quiet", path) == nil
}

func mount(source, target, options string) error {
	if err := os.MkdirAll(target, 0o750); err != nil || isMounted(target) {
		return err
	}
	return execute("mount", "-o", options, source, target)
}

func unmount(target string) error {
	if !isMounted(target) {
		return nil
	}
	return syscall.Unmount(target, 0)
}
