//! Which tags of a Zipkin span describe its resource. Zipkin has no resources, so exporters repeat them in each span.

/// The tag that says of which attribute an exporter has made the name of the service.
pub(super) const SERVICE_KEY: &[u8] = b"otlp.service.name.source";

/// These are the keys that the collector knows, not all of the semantic conventions.
#[rustfmt::skip]
pub(super) fn is_of_resource(key: &[u8]) -> bool {
    matches!(
        key,
        SERVICE_KEY
        | b"aws.ecs.cluster.arn" | b"aws.ecs.container.arn" | b"aws.ecs.launchtype" | b"aws.ecs.task.arn"
        | b"aws.ecs.task.family" | b"aws.ecs.task.revision" | b"aws.eks.cluster.arn" | b"aws.log.group.arns"
        | b"aws.log.group.names" | b"aws.log.stream.arns" | b"aws.log.stream.names"
        | b"cloud.account.id" | b"cloud.availability_zone" | b"cloud.platform" | b"cloud.provider"
        | b"cloud.region" | b"cloud.resource_id"
        | b"container.id" | b"container.image.name" | b"container.image.tag" | b"container.name"
        | b"container.runtime"
        | b"deployment.environment"
        | b"device.id" | b"device.manufacturer" | b"device.model.identifier" | b"device.model.name"
        | b"faas.id" | b"faas.instance" | b"faas.max_memory" | b"faas.name" | b"faas.version"
        | b"host.arch" | b"host.id" | b"host.image.id" | b"host.image.name" | b"host.image.version"
        | b"host.name" | b"host.type"
        | b"k8s.cluster.name" | b"k8s.container.name" | b"k8s.container.restart_count" | b"k8s.cronjob.name"
        | b"k8s.cronjob.uid" | b"k8s.daemonset.name" | b"k8s.daemonset.uid" | b"k8s.deployment.name"
        | b"k8s.deployment.uid" | b"k8s.job.name" | b"k8s.job.uid" | b"k8s.namespace.name" | b"k8s.node.name"
        | b"k8s.node.uid" | b"k8s.pod.name" | b"k8s.pod.uid" | b"k8s.replicaset.name" | b"k8s.replicaset.uid"
        | b"k8s.statefulset.name" | b"k8s.statefulset.uid"
        | b"opencensus.exporterversion" | b"opencensus.resourcetype" | b"opencensus.starttime"
        | b"os.description" | b"os.name" | b"os.type" | b"os.version"
        | b"process.command" | b"process.command_args" | b"process.command_line" | b"process.executable.name"
        | b"process.executable.path" | b"process.owner" | b"process.pid" | b"process.runtime.description"
        | b"process.runtime.name" | b"process.runtime.version"
        | b"service.instance.id" | b"service.name" | b"service.namespace" | b"service.version"
        | b"telemetry.auto.version" | b"telemetry.sdk.language" | b"telemetry.sdk.name"
        | b"telemetry.sdk.version"
        | b"webengine.description" | b"webengine.name" | b"webengine.version"
    )
}
