# Merge into Argo CD's argocd-cm ConfigMap. Derives the health of all Weir resources from their conditions.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
  namespace: argocd
data:
  resource.customizations: |
    weir.dev/*:
      health.lua: |
        local result = {status = "Progressing", message = "waiting for the operator"}
        local status = obj.status
        if status == nil or status.conditions == nil then
          return result
        end
        if status.observedGeneration ~= nil and status.observedGeneration ~= obj.metadata.generation then
          result.message = "waiting for the operator to see the latest change"
          return result
        end
        local conditions = {}
        for _, condition in ipairs(status.conditions) do
          conditions[condition.type] = condition
        end
        local stalled, ready, reconciling = conditions["Stalled"], conditions["Ready"], conditions["Reconciling"]
        if stalled ~= nil and stalled.status == "True" then
          return {status = "Degraded", message = stalled.message}
        end
        if reconciling ~= nil and reconciling.reason == "Paused" then
          return {status = "Suspended", message = reconciling.message}
        end
        if ready ~= nil and ready.status == "True" then
          return {status = "Healthy", message = ready.message}
        end
        if ready ~= nil and ready.reason == "Hibernated" and reconciling ~= nil and reconciling.status == "False" then
          return {status = "Suspended", message = ready.message}
        end
        if reconciling ~= nil and reconciling.status == "True" then
          result.message = reconciling.message
        elseif ready ~= nil then
          result.message = ready.message
        end
        return result
