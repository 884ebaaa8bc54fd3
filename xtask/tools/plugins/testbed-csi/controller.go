package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Creates, attaches, detaches and deletes volumes.
type controller struct {
	csi.UnimplementedControllerServer
	storage storage
}

func (controller) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	response := &csi.ControllerGetCapabilitiesResponse{}
	for _, kind := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		rpc := &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.ControllerServiceCapability{Type: rpc})
	}
	return response, nil
}

// The parameter `minimumBytes` of the StorageClass is the size of the smallest volume. Clouds also create larger volumes than requested.
func (c controller) CreateVolume(_ context.Context, request *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	volume, err := c.storage.volume(request.Name)
	if err != nil {
		return nil, err
	}
	minimum, err := strconv.ParseInt(request.Parameters["minimumBytes"], 10, 64)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "minimumBytes: %v", err)
	}
	bytes, isShared := max(request.CapacityRange.GetRequiredBytes(), minimum), false
	for _, capability := range request.VolumeCapabilities {
		if capability.GetBlock() != nil {
			return nil, status.Error(codes.InvalidArgument, "this driver has no block volumes")
		}
		isShared = isShared || capability.AccessMode.GetMode() == csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	}
	response := &csi.CreateVolumeResponse{Volume: &csi.Volume{VolumeId: request.Name, CapacityBytes: bytes, ContentSource: request.VolumeContentSource}}
	if exists(volume.attachments()) {
		return response, nil
	}
	if snapshot := request.VolumeContentSource.GetSnapshot(); snapshot != nil {
		if isShared {
			return nil, status.Error(codes.InvalidArgument, "a volume from a snapshot is for one node")
		}
		err = c.storage.restore(snapshot.SnapshotId, volume, bytes)
	} else if isShared {
		err = os.MkdirAll(volume.share(), 0o755)
	} else {
		size, lazy := fmt.Sprintf("%dk", bytes>>10), "lazy_itable_init,lazy_journal_init"
		err = errors.Join(os.MkdirAll(string(volume), 0o755), execute("mkfs.ext4", "-q", "-F", "-E", lazy, volume.disk(), size))
	}
	if err != nil {
		return nil, err
	}
	return response, os.Mkdir(volume.attachments(), 0o755)
}

func (c controller) DeleteVolume(_ context.Context, request *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	volume, err := c.storage.volume(request.VolumeId)
	if err != nil {
		return nil, err
	}
	if nodes, _ := os.ReadDir(volume.attachments()); len(nodes) > 0 {
		return nil, status.Errorf(codes.FailedPrecondition, "the volume is attached to %s", nodes[0].Name())
	}
	return &csi.DeleteVolumeResponse{}, os.RemoveAll(string(volume))
}

// A disk is attached to one node at a time, whichever cluster the node belongs to.
func (c controller) ControllerPublishVolume(_ context.Context, request *csi.ControllerPublishVolumeRequest) (*csi.ControllerPublishVolumeResponse, error) {
	volume, err := c.storage.volume(request.VolumeId)
	if err != nil {
		return nil, err
	}
	nodes, err := os.ReadDir(volume.attachments())
	if err != nil {
		return nil, status.Error(codes.NotFound, err.Error())
	}
	if exists(volume.disk()) && len(nodes) > 0 && nodes[0].Name() != request.NodeId {
		return nil, status.Errorf(codes.FailedPrecondition, "the volume is attached to %s", nodes[0].Name())
	}
	return &csi.ControllerPublishVolumeResponse{}, os.WriteFile(volume.attachment(request.NodeId), nil, 0o644)
}

func (c controller) ControllerUnpublishVolume(_ context.Context, request *csi.ControllerUnpublishVolumeRequest) (*csi.ControllerUnpublishVolumeResponse, error) {
	volume, err := c.storage.volume(request.VolumeId)
	if err != nil {
		return nil, err
	}
	return &csi.ControllerUnpublishVolumeResponse{}, os.RemoveAll(volume.attachment(request.NodeId))
}
