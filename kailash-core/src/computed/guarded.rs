//! Applies the guards to the inputs of a node type that declares their roles and leaves the rest to the runtime.

use std::{path::PathBuf, sync::Arc};

use super::body::{CallSetup, wrap_body};
use crate::{
    NodeGuard, RegisteredType, Registry, Result, Text, Value,
    node::{Body, BuildContext, Context, Inputs, Ports, Role},
    path_text,
    registry::FieldRoles,
    validate::Nesting,
    workflow::WorkDir,
};

/// The inputs of one node that name a file, an address or a program.
pub(crate) struct GuardedInputs {
    /// The position of each, with its roles.
    inputs: Vec<(usize, FieldRoles)>,
    guards: Vec<Arc<dyn NodeGuard>>,
    /// The folder of the document, as the guards take it.
    folder: PathBuf,
}

/// The same, once it is known where relative paths start.
struct GuardedCall {
    inputs: Arc<GuardedInputs>,
    work_dir: WorkDir,
}

impl GuardedInputs {
    /// Returns those among `ports`, unless there are none, or the type checks them itself.
    pub(crate) fn of(
        registered: &RegisteredType,
        ports: &Ports,
        registry: &Registry,
        nesting: &Nesting,
    ) -> Option<Arc<Self>> {
        let spec = registered.spec();
        if spec.checks_access || spec.roles.iter().all(|(_, role)| !is_guarded(*role)) {
            return None;
        }

        let mut inputs = Vec::new();
        for (position, input) in ports.inputs.iter().enumerate() {
            if let Some(roles) = registered.roles().entry(&input.name)
                && roles.find(&is_guarded).is_some()
            {
                inputs.push((position, roles.clone()));
            }
        }
        Some(Arc::new(Self { inputs, guards: registry.guards.clone(), folder: nesting.resolve("") }))
    }

    pub(crate) fn wrap(self: &Arc<Self>, body: Body, cx: &BuildContext<'_>) -> Body {
        wrap_body(Arc::new(GuardedCall { inputs: Arc::clone(self), work_dir: WorkDir::of(cx) }), body)
    }
}

fn is_guarded(role: Role) -> bool {
    matches!(role.noun(), Some("file" | "address" | "command"))
}

impl GuardedCall {
    /// A body would open a relative path in the working directory of the process, where no guard has looked.
    fn resolve(&self, role: Role, text: &Text) -> Text {
        match role {
            Role::ReadFile | Role::WriteFile | Role::TlsFile | Role::CodeFile | Role::SharedFolder => {
                path_text::encode(&self.work_dir.resolve(text)).as_ref().into()
            }
            _ => text.clone(),
        }
    }
}

impl CallSetup for GuardedCall {
    fn prepare(&self, inputs: &mut Inputs, _: &Context) -> Result<Value> {
        let GuardedInputs { inputs: guarded, guards, folder } = &*self.inputs;
        for (position, roles) in guarded {
            let Some(value) = inputs.get(*position) else { continue };
            for guard in guards {
                roles.visit(value, None, &mut |value| guard.check_value(value, folder))?;
            }

            let resolved = roles.edit_texts(value, &|role, text| self.resolve(role, text));
            inputs.set(*position, resolved);
        }
        Ok(Value::Null)
    }
}
