local status = obj.status or {}
if status.observedGeneration ~= obj.metadata.generation then
  return {status = "Progressing", message = "the operator has not processed the latest edit"}
end
local holds, message = {}, "the operator has not reported on it yet"
for _, condition in ipairs(status.conditions or {}) do
  holds[condition.type] = condition.status == "True"
  if condition.type == "Ready" then
    message = condition.message
  end
end
local health = "Progressing"
if holds.Stalled then
  health = "Degraded"
elseif holds.Ready then
  health = "Healthy"
elseif holds.Paused and holds.Upgrading then
  health = "Suspended"
end
return {status = health, message = message}
