# A cluster of three masters with a replica each. docs/kubernetes.md has the steps.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
images:
  - name: cairn
    # Where you have pushed the image.
    newName: cairn
    newTag: latest
